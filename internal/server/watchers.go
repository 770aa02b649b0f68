package server

import (
	"cmp"
	"fmt"
	"net"
	nethttp "net/http"

	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// mayWatch reports whether a client of the HTTP port may see the metrics, and the reason why the
// node is not ready. Both reveal much about a cluster. So clients on other machines need a
// certificate, or a user who may run INFO.
func (s *Server) mayWatch(r *nethttp.Request) bool {
	if localOrCertified(r) {
		return true
	}
	from, err := net.ResolveTCPAddr("tcp", r.RemoteAddr)
	if err != nil {
		return false // never happens, because net/http has written the address
	}
	client := s.dispatcher.NewClient(r.Context(), dispatch.Origin{Addr: from, Port: "HTTP"})
	defer client.Close()
	client.FailFast = true
	client.Look()
	name, password, given := r.BasicAuth()
	if _, unauthenticated := client.Unauthenticated(); !unauthenticated {
		if exists, _ := client.HasUser(name); !exists || name == acl.Default {
			client.NoteUse()
		}
		return true // "default" needs no password, and the node lets everybody in
	}
	if !given || client.Login("AUTH", cmp.Or(name, acl.Default), password) != nil {
		return false
	}
	return client.May([][]byte{[]byte("info")})
}

func localOrCertified(r *nethttp.Request) bool {
	own, _ := r.Context().Value(nethttp.LocalAddrContextKey).(net.Addr)
	return resp.Local(r.RemoteAddr, fmt.Sprint(own)) || r.TLS != nil && len(r.TLS.VerifiedChains) > 0
}

package server

import (
	"cmp"
	"fmt"
	"net"
	nethttp "net/http"
	"net/url"
	"strings"

	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// serveProfile answers GET /debug/pprof/{kind} with the reply to RAFTCASK PROFILE. So the login,
// the rights, the limits and the audit are those of that command.
func (s *Server) serveProfile(w nethttp.ResponseWriter, r *nethttp.Request) {
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" && site != "none" || r.Header.Get("Origin") != "" {
		nethttp.Error(w, "web pages get no profiles", nethttp.StatusForbidden)
		return
	}
	own, _ := r.Context().Value(nethttp.LocalAddrContextKey).(net.Addr)
	from, _ := net.ResolveTCPAddr("tcp", r.RemoteAddr) // net/http has written the address
	client := s.dispatcher.NewClient(r.Context(), dispatch.Origin{
		Addr: from, Port: "HTTP", Local: resp.Local(r.RemoteAddr, fmt.Sprint(own)), Certified: r.TLS != nil && len(r.TLS.VerifiedChains) > 0,
	})
	defer client.Close()
	client.FailFast = true
	client.Look()
	if name, password, given := r.BasicAuth(); given {
		if refused := client.Login("AUTH", cmp.Or(name, acl.Default), password); refused != nil {
			refuseProfile(w, refused)
			return
		}
	}
	_, unauthenticated := client.Unauthenticated()
	if _, open := client.HasUser(client.User()); open && !unauthenticated && mayBeRebound(r) {
		nethttp.Error(w, "without a password, name the node by its IP address or as localhost", nethttp.StatusForbidden)
		return
	}
	kind := r.PathValue("kind")
	if kind == "profile" { // the name that Go's tools use
		kind = "cpu"
	}
	args := [][]byte{[]byte("RAFTCASK"), []byte("PROFILE"), []byte(kind)}
	if seconds := r.URL.Query().Get("seconds"); seconds != "" {
		args = append(args, []byte(seconds))
	}
	reply := client.Do(dispatch.Mode{}, args)
	if reply.IsErr() {
		refuseProfile(w, &reply)
		return
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	_, _ = w.Write(reply.Bytes()) // if the client has gone, nobody needs the answer
}

// mayBeRebound reports whether the request may come from a web page whose site has pointed its own
// name at this node. A browser lets such a page read the answer. With TLS, the certificate would
// not match that name.
func mayBeRebound(r *nethttp.Request) bool {
	host := (&url.URL{Host: r.Host}).Hostname()
	return r.TLS == nil && net.ParseIP(host) == nil && !strings.EqualFold(host, "localhost")
}

func refuseProfile(w nethttp.ResponseWriter, reply *command.Reply) {
	status := nethttp.StatusServiceUnavailable
	switch {
	case reply.Cause() == refusal.NoLogin:
		w.Header().Set("WWW-Authenticate", `Basic realm="raftcask"`)
		status = nethttp.StatusUnauthorized
	case reply.Cause() == refusal.NoRight:
		status = nethttp.StatusForbidden
	case reply.Outcome() == command.OutcomeFailed, reply.Outcome() == command.OutcomeRefused:
		status = nethttp.StatusBadRequest
	}
	w.Header().Set("X-Go-Pprof", "1") // makes "go tool pprof" show the text
	nethttp.Error(w, reply.Text(), status)
}

package resp

// This file has the port's part of Config.SingleRedis.

import (
	"strings"

	"github.com/raftcask/raftcask/command"
)

var (
	errNoCluster  = command.Err("ERR This instance has cluster support disabled")
	errNoSentinel = command.UnknownCommand([][]byte{[]byte("sentinel")})
)

// singleRefuses returns the reply to a command that a single Redis lacks, or nil.
func singleRefuses(spec *command.Spec) *command.Reply {
	switch container, _, _ := strings.Cut(spec.Name, "|"); container {
	case "cluster":
		return &errNoCluster
	case "sentinel":
		return &errNoSentinel
	}
	return nil
}

// role returns the role for HELLO.
func (s *Server) role() string {
	if s.cfg.SingleRedis {
		return "master"
	}
	return s.dispatcher.Role()
}

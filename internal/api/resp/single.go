package resp

// This file has the port's part of --redis-mode single and sentinel.

import (
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

var (
	errNoCluster  = command.Err("ERR This instance has cluster support disabled")
	errNoSentinel = command.UnknownCommand([][]byte{[]byte("sentinel")})
)

func (s *Server) single() bool { return s.dispatcher.Policy().SingleRedis }

// lacks returns the reply to a command that a Redis without cluster support lacks, or nil.
func (s *Server) lacks(spec *command.Spec) *command.Reply {
	switch container, _, _ := strings.Cut(spec.Name, "|"); {
	case container == "cluster":
		return &errNoCluster
	case container == "sentinel" && s.single():
		return &errNoSentinel
	}
	return nil
}

// role returns the role for HELLO.
func (s *Server) role() string {
	if s.single() {
		return "master"
	}
	return s.dispatcher.Role()
}

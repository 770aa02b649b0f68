package resp

// This file has the port's part of --redis-mode single and sentinel.

import (
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
)

var (
	errNoCluster  = command.Err("ERR This instance has cluster support disabled")
	errNoSentinel = command.UnknownCommand([][]byte{[]byte("sentinel")})
)

func (s *Server) single() bool { return s.dispatcher.Policy().SingleRedis }

// awaitMode holds CLUSTER, and an INFO with the section Cluster, at a node that has not joined yet.
// Libraries ask for the mode once, and some choose the names of their keys by the answer. If the
// wait ends first, awaitMode returns the reply to CLUSTER, and INFO lacks cluster_enabled.
func (c *session) awaitMode(args [][]byte) *command.Reply {
	isCluster := command.IsWord(args[0], "CLUSTER")
	isInfo := command.IsWord(args[0], "INFO") && describe.Section{Title: "Cluster"}.Wanted(args[1:])
	if _, needsLogin := c.client.Unauthenticated(); needsLogin || !isCluster && !isInfo {
		return nil
	}
	known := c.client.AwaitMode()
	if isCluster && !known {
		return new(command.NoLeader())
	}
	return nil
}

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

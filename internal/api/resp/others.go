package resp

// This file passes CLIENT LIST, KILL and UNBLOCK on to the other nodes: always with the Redis mode
// single, and otherwise for an id that no client of this node has, and to kill a user's
// connections.

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
)

// Others are the other nodes of a cluster.
type Others interface {
	// Ask passes a request to Server.AnswerOther on each node, and returns the answers by the names
	// of the nodes. A node that has not answered in time has nil.
	Ask(ctx context.Context, request []byte) (answers map[string][]byte)
}

// askOthers returns the replies of the other nodes to the command that the client has sent, and
// the names of those that gave none. The client's rights and the arguments must be checked.
func (c *session) askOthers(spec *command.Spec, args [][]byte) (replies []command.Reply, silent []string) {
	others := c.srv.cfg.Others
	if others == nil {
		return nil, nil
	}
	c.finishBatch() // the client's earlier commands must not wait for a node that is silent
	c.inlet.Taken()
	answers := others.Ask(c.client.Context(), command.AppendCalls(nil, []command.Call{{Spec: spec, Args: args}}))
	for _, node := range slices.Sorted(maps.Keys(answers)) {
		if parsed, err := command.ParseReplies(answers[node]); err == nil && len(parsed) == 1 && !parsed[0].IsErr() {
			replies = append(replies, parsed[0])
		} else {
			silent = append(silent, node)
		}
	}
	return replies, silent
}

// sum adds up the replies of nodes that count something. OK counts as 1.
func sum(replies []command.Reply) (n int64) {
	for _, r := range replies {
		if n += r.Int(); r.Kind() == command.KindSimple {
			n++
		}
	}
	return n
}

// AnswerOther answers a request that Config.Others of another node has sent.
func (s *Server) AnswerOther(_ context.Context, request []byte) ([]byte, error) {
	calls, err := command.ParseCalls(request, len(request))
	if err != nil || len(calls) != 1 {
		return nil, errors.Join(errors.New("not a request about clients"), err)
	}
	var reply command.Reply
	switch spec, args := calls[0].Spec, calls[0].Args; spec.Name {
	case "client|list":
		reply = s.clientList(nil, spec, args)
	case "client|kill":
		reply = s.clientKill(nil, spec, args)
	case "client|unblock":
		reply = s.clientUnblock(nil, spec, args)
	default:
		return nil, errors.New("not a request about clients: " + spec.Name)
	}
	return command.AppendReplies(nil, []command.Reply{reply}), nil
}

// session returns the connection to this node that has an id, or nil.
func (s *Server) session(id int64) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sessions[id]
}

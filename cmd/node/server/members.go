package server

import (
	"encoding/json"
	"errors"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/node/server/executor"
	"github.com/raftcask/raftcask/command"
)

// changeBudget is how long a change of the membership may take. It may have to wait for an
// election, transfer the leadership, and wait for two changes of the configuration.
const changeBudget = 8 * time.Second

// leftLinger is how long a node that has left its cluster still answers its clients. The answers
// send them to other nodes. If the node closed a connection immediately, the outcome of a write
// that is on its way would be unknown.
const leftLinger = time.Second

func adminReply(result cluster.AdminResult, err error) command.Reply {
	switch {
	case errors.Is(err, cluster.ErrUnknown):
		return command.Err("UNKNOWN the change may or may not have been made: " + executor.Reason(err))
	case errors.Is(err, cluster.ErrNoLeader), errors.Is(err, cluster.ErrNotLeader):
		return command.NoLeader()
	case err != nil:
		return command.Err("ERR refused: " + executor.Reason(err))
	}
	return jsonReply(result)
}

func jsonReply(v any) command.Reply {
	text, err := json.Marshal(v)
	if err != nil {
		return command.Err("ERR encode the answer: " + err.Error())
	}
	return command.Bulk(text)
}

package consul

// This file ends the sessions of nodes that have failed. The caller decides which nodes those are.

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// Runner runs commands of the node itself, which need no permission.
type Runner func(context.Context, []command.Call) []command.Reply

// leasesAtOnce is the most that LEASE LIST allows.
const leasesAtOnce = 1000

// SessionsOf returns the ids of the sessions that end with a node which has failed, by that node.
func SessionsOf(ctx context.Context, exec Runner, failed func(node string) bool) (map[string][]string, error) {
	sessions := map[string][]string{}
	count := strconv.Itoa(leasesAtOnce)
	for list := leaseCall("LIST", count); ; {
		page := exec(ctx, []command.Call{list})[0]
		if page.IsErr() {
			return nil, fmt.Errorf("list the sessions: %s", page.Message())
		}
		next, leases := page.Elems()[0].Bytes(), page.Elems()[1].Elems()
		for _, lease := range leases {
			id, node := parseListedLease(lease)
			if node != "" && failed(node) {
				sessions[node] = append(sessions[node], id)
			}
		}
		if len(next) == 0 {
			return sessions, nil
		}
		list = leaseCall("LIST", count, string(next))
	}
}

// Destroy ends sessions, and releases or deletes their keys. It may be repeated.
func Destroy(ctx context.Context, exec Runner, ids []string) error {
	for some := range slices.Chunk(ids, leasesAtOnce) {
		var calls []command.Call
		for _, id := range some {
			calls = append(calls, leaseCall("REVOKE", id))
		}
		for _, reply := range exec(ctx, calls) {
			if reply.IsErr() && reply.Cause() != refusal.NoLease {
				return fmt.Errorf("destroy a session: %s", reply.Message())
			}
		}
	}
	return nil
}

func leaseCall(words ...string) command.Call {
	args := append(web.Args("LEASE"), web.Args(words...)...)
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	return command.Call{Spec: spec, Args: args}
}

// parseListedLease reads one lease in the reply to LEASE LIST. For most, endsWith is "".
func parseListedLease(lease command.Reply) (id, endsWith string) {
	var stored record
	for field := range slices.Chunk(lease.Elems(), 2) {
		switch value := field[1].Bytes(); string(field[0].Bytes()) {
		case "id":
			id = string(value)
		case "description":
			_ = json.Unmarshal(value, &stored) // a lease of LEASE GRANT has none
		}
	}
	return id, stored.EndsWith
}

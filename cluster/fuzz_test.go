package cluster

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/fsm"
)

// FuzzControl sends random bytes as control messages. A node that is in no cluster accepts control
// messages from nodes that it does not know.
func FuzzControl(f *testing.F) {
	c := newTestCluster(f, func(cfg *Config) { cfg.Logger = slog.New(slog.DiscardHandler) })
	c.log = slog.New(slog.DiscardHandler)
	n := c.mustStart("n1", "", 1)
	c.awaitReady(n)
	for _, op := range append(slices.Sorted(maps.Keys(decoders)), "none") {
		for _, rest := range []string{
			`}`, `,"from":"x","cluster_id":"c","release":true,"set":{"cluster_id":"c","members":[{"id":"` + n.ID() + `"}]},"admin":{"op":"remove","node":"n1"}}`,
			`,"index":18446744073709551615,"term":18446744073709551615,"digest":1,"time":-9223372036854775808,"admin":{"op":"replace"},"set":{}}`,
		} {
			f.Add([]byte(`{"op":"` + op + `"` + rest))
		}
	}
	f.Add([]byte("null"))
	f.Fuzz(func(t *testing.T, data []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		answer, err := n.HandleControl(ctx, "x", data)
		if err == nil && !json.Valid(answer) {
			t.Errorf("%q is answered by %q", data, answer)
		}
	})
}

// FuzzRaftEntry: raft panics over a configuration that it cannot decode, so CheckRequest must
// refuse such an entry.
func FuzzRaftEntry(f *testing.F) {
	voter := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}})
	for kind := range byte(8) {
		f.Add(kind, voter, []byte(nil))
		f.Add(kind, []byte("\xc1"), []byte("x"))
	}
	f.Fuzz(func(_ *testing.T, kind byte, data, extensions []byte) {
		entry := &raft.Log{Index: 2, Term: 1, Type: raft.LogType(kind), Data: data, Extensions: extensions}
		err := fsm.CheckRequest(&raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{entry}})
		if err == nil && entry.Type == raft.LogConfiguration {
			raft.DecodeConfiguration(data)
		}
	})
}

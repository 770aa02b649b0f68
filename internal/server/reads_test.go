package server

import (
	"bytes"
	"context"
	"log/slog"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig"
)

// TestValueThatWasReadDoesNotGoBack: a pipeline of reads waits on the leader, after its
// confirmation round. Meanwhile another node takes over, and commits a write. The old leader
// applies that write before the new one does. Before this was fixed, the pipeline showed the new
// value, and a later read showed the old one.
func TestValueThatWasReadDoesNotGoBack(t *testing.T) {
	old, next := startThree(t)
	if got := ask(old, "SET k 1"); got != "OK" {
		t.Fatal(got)
	}
	free := occupyCPUSlots(old)
	defer free()
	first := make(chan string, 1)
	go func() { first <- ask(old, "LCS a b", "GET k") }() // LCS waits for a CPU slot
	time.Sleep(200 * time.Millisecond)

	until(t, "the other node leads", func() bool {
		_ = old.node.Load().Group().Transfer(t.Context(), next.nodeID) // the loop tries again
		return next.node.Load().Group().IsLeader()
	})
	resume := pauseInScan(next)
	defer resume()
	go ask(next, "SET k 2")
	until(t, "the old leader applies the write", func() bool {
		value, _ := old.node.Load().Group().Store().Get([]byte("k"))
		return string(value) == "2"
	})
	free()
	got := <-first
	if later := ask(next, "GET k"); got == `"2"` && later == `"1"` {
		t.Errorf("a client read %s, and after that another one read %s", got, later)
	}
}

// startThree runs a cluster of three nodes, and returns the leader and another node. It is for
// tests that hold up a goroutine with a lock, which would stop the virtual clock of withRack.
func startThree(t *testing.T, changes ...func(*Config)) (leader, other *Server) {
	t.Helper()
	local := Address{Bind: "127.0.0.1:0"}
	cfg := Config{Resp: local, HTTP: local, Peer: local, Gossip: local, MaxClients: 10, ClientMemory: DefaultClientMemory(), Policy: testPolicy()}
	cfg.BootstrapExpect, cfg.Engine.MaxValueBytes, cfg.Logger = 3, command.DefaultMaxValueBytes, slog.New(slog.DiscardHandler)
	for _, change := range changes {
		change(&cfg)
	}
	var nodes []*Server
	for range 3 {
		cfg.DataDir = t.TempDir()
		s, err := Start(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := s.Stop(context.Background()); err != nil {
				t.Errorf("stop: %v", err)
			}
		})
		nodes, cfg.Join = append(nodes, s), []string{s.node.Load().GossipAddr()}
	}
	i := -1
	until(t, "all nodes are ready", func() bool {
		i = slices.IndexFunc(nodes, func(s *Server) bool { return s.node.Load().Group().IsLeader() })
		return i >= 0 && !slices.ContainsFunc(nodes, func(s *Server) bool { return s.ready(t.Context()) != nil })
	})
	return nodes[i], nodes[(i+1)%3]
}

// ask sends a pipeline to a node, and returns the last reply.
func ask(s *Server, pipeline ...string) string {
	var calls []command.Call
	for _, line := range pipeline {
		args := bytes.Fields([]byte(line))
		spec, _ := command.Find(args[0])
		calls = append(calls, command.Call{Spec: spec, Args: args})
	}
	return s.backend.Exec(context.Background(), calls)[len(calls)-1].String()
}

// occupyCPUSlots makes long reads wait, as the long reads of other clients do.
func occupyCPUSlots(s *Server) (free func()) {
	var ends []func()
	for range max(1, runtime.GOMAXPROCS(0)/2) {
		slot := s.cpu.Slot()
		slot.Take()
		ends = append(ends, slot.End)
	}
	return sync.OnceFunc(func() {
		for _, end := range ends {
			end()
		}
	})
}

// pauseInScan pauses a goroutine in the middle of a SCAN. Meanwhile the node applies no entry.
func pauseInScan(s *Server) (resume func()) {
	paused, resumed := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() { close(paused); <-resumed })
	go s.node.Load().Group().Store().ScanKeys(0, 1000, func([]byte, engine.Item) { pause() })
	<-paused
	return func() { close(resumed) }
}

var until = rig.Holds

// Package clustertest has helpers for the tests of the cluster's packages: they wait for
// conditions, find leaked goroutines, and connect rafts over plain TCP.
package clustertest

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Quiet returns a logger that drops everything.
func Quiet() *slog.Logger { return slog.New(slog.NewTextHandler(io.Discard, nil)) }

// Log returns a logger that writes to the test's log while the test runs. It is for tests whose
// failures are hard to understand without the nodes' messages.
func Log(t testing.TB) *slog.Logger {
	w := &testWriter{t: t}
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.over = true
	})
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelInfo}))
}

type testWriter struct {
	t    testing.TB
	mu   sync.Mutex
	over bool
}

func (w *testWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.over {
		w.t.Log(string(bytes.TrimSpace(p)))
	}
	return len(p), nil
}

// Until calls a function again and again until it returns nil. If that takes longer than the limit,
// the test fails. A limit below a minute counts as a minute.
func Until(t testing.TB, limit time.Duration, ok func() error) {
	t.Helper()
	if err := rig.Until(context.Background(), max(limit, rig.TestTimeout), ok); err != nil {
		t.Fatal(err)
	}
}

// While waits until a function returns false. If that takes too long, the test fails with the given
// message.
func While(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Until(t, time.Minute, func() error {
		if holds() {
			return errors.New(what)
		}
		return nil
	})
}

// NoLeaks fails the test if goroutines of the cluster, or of the libraries below it, still run
// after the test. Call NoLeaks at the beginning of the test: it labels the test's goroutine, and
// goroutines that are started from there inherit the label. So those of other tests don't count.
func NoLeaks(t testing.TB) {
	t.Helper()
	id := rand.Text()
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("test", id)))
	t.Cleanup(func() {
		if t.Failed() {
			return
		}
		Until(t, 15*time.Second, func() error {
			if stack := leaked(id); stack != "" {
				return fmt.Errorf("a goroutine is left:\n%s", stack)
			}
			return nil
		})
	})
}

// leaked returns the stack of another goroutine that has the label id and runs code of the cluster,
// the engine, raft or memberlist. It ignores those that wait for a future of raft, because raft
// never answers some futures when it shuts down.
func leaked(id string) string {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a strings.Builder takes everything
	for stack := range strings.SplitSeq(profile.String(), "\n\n") {
		if !strings.Contains(stack, id) || strings.Contains(stack, "clustertest.leaked") || strings.Contains(stack, "raft.(*deferError).Error") {
			continue
		}
		for _, where := range []string{"raftcask/cluster", "hashicorp/raft.", "hashicorp/memberlist.", "raftcask/bitcask."} {
			if strings.Contains(stack, where) {
				return stack
			}
		}
	}
	return ""
}

// TCPLayer is a raft.StreamLayer over plain TCP.
type TCPLayer struct {
	net.Listener
	network network.Network
}

// NewTCPLayer listens at addr. It tries for a while, because the address may still be in use for a
// moment.
func NewTCPLayer(t testing.TB, addr string) *TCPLayer {
	t.Helper()
	var l net.Listener
	Until(t, 5*time.Second, func() (err error) {
		l, err = Network(t).Listen(context.Background(), addr)
		return err
	})
	return &TCPLayer{l, Network(t)}
}

// Dial implements raft.StreamLayer. The address is id@host:port.
func (l *TCPLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	_, addr, ok := strings.Cut(string(address), "@")
	if !ok {
		return nil, fmt.Errorf("%s names no node", address)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return l.network.Dial(ctx, addr)
}

// Backup makes a backup of a store with ten keys. The second argument says whether it is the store
// of a node or an embedded one.
func Backup(t *testing.T, replicated bool) string {
	t.Helper()
	s, err := engine.Open(filepath.Join(t.TempDir(), "store"), &engine.Options{Replicated: replicated})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }() // only the backup counts
	for i := range uint64(10) {
		var b engine.Batch
		b.Reset(3, 0)
		key, value := fmt.Append(nil, "k", i), []byte("v")
		if !replicated {
			err = s.Put(key, value)
		} else if err = b.Put(key, value, 0); err == nil {
			err = errors.Join(s.Append([]engine.Entry{{Index: i + 1, Term: 3, Data: b.Detach()}}), s.Commit(i+1))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	dst := filepath.Join(t.TempDir(), "backup")
	if _, err := s.Backup(t.Context(), dst); err != nil {
		t.Fatal(err)
	}
	return dst
}

// KilledAtEachStep calls a function that changes files, and copies dir before each change. Each
// copy is what a process leaves behind if it is killed at that moment. The last element of the
// result is dir itself, after all changes.
func KilledAtEachStep(t *testing.T, dir string, do func(fs vfs.FS) error) (copies []string) {
	t.Helper()
	var mu sync.Mutex // the store has goroutines of its own
	parent := t.TempDir()
	err := do(simdisk.NewFaulty(vfs.OS(), func(op simdisk.Op) *simdisk.Fault {
		switch op.Kind {
		case simdisk.OpOpen, simdisk.OpRead, simdisk.OpList, simdisk.OpSize, simdisk.OpClose, simdisk.OpLock, simdisk.OpMap, simdisk.OpSync, simdisk.OpSyncDir, simdisk.OpWriteBack:
			return nil // changes nothing
		}
		mu.Lock()
		defer mu.Unlock()
		to := filepath.Join(parent, fmt.Sprint(len(copies)))
		copies = append(copies, to)
		err := os.CopyFS(to, os.DirFS(dir))
		for errors.Is(err, os.ErrNotExist) { // another goroutine has renamed a file meanwhile
			err = errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(dir)))
		}
		if err != nil {
			t.Errorf("copy before %s of %s: %v", op.Kind, op.Name, err)
		}
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
	return append(copies, dir)
}

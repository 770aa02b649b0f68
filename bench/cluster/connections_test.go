package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// recorder is a driver that notes its calls.
type recorder struct {
	calls []string
	keys  []int
	err   error // of each request
}

func (r *recorder) connect(context.Context, testbed.Endpoint, string) (driver, error) {
	r.calls = append(r.calls, "connect")
	return r, nil
}

func (r *recorder) request(command string, keys []int) error {
	r.calls, r.keys = append(r.calls, command), append(r.keys, keys...)
	return r.err
}

func (r *recorder) Close() error {
	r.calls = append(r.calls, "close")
	return nil
}

func TestWaitingCallersShareOnePipelineAndItsError(t *testing.T) {
	r, keys := &recorder{err: errors.New("refused")}, []int{1, 2, 3}
	p := &pipeliner{driver: r}
	p.sending.Lock() // as if a pipeline were under way
	var callers sync.WaitGroup
	for _, i := range keys {
		callers.Go(func() {
			if err := p.request("set", []int{i}); !errors.Is(err, r.err) {
				t.Errorf("caller %d got %v", i, err)
			}
		})
	}
	rig.Holds(t, "all callers wait", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.mu.next != nil && len(p.mu.next.keys) == len(keys)
	})
	p.sending.Unlock()
	callers.Wait()
	slices.Sort(r.keys)
	if len(r.calls) != 1 || !slices.Equal(r.keys, keys) {
		t.Errorf("sent %q with the keys %v", r.calls, r.keys)
	}
}

func TestReconnectorHasANewConnectionForEachRequest(t *testing.T) {
	var r recorder
	d, err := reconnecting(r.connect)(t.Context(), testbed.Endpoint{}, "")
	if err := errors.Join(err, d.request("get", nil), d.request("set", nil), d.Close()); err != nil {
		t.Fatal(err)
	}
	if want := []string{"connect", "get", "close", "connect", "set", "close"}; !slices.Equal(r.calls, want) {
		t.Errorf("got %q, want %q", r.calls, want)
	}
}

package rest

import (
	"container/list"
	"context"
	"maps"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/flow"
)

type (
	node struct {
		parts  []any
		hidden atomic.Pointer[part]
		self   *node
	}
	part struct {
		line    list.List
		slots   chan int
		wake    chan struct{}
		jobs    map[string]*job
		blocked atomic.Int64
		queue   sendQueue

		sent  int
		cache map[string]string
	}
	job       struct{ done chan struct{} }
	sendQueue struct{ bytes, limit int }
)

func TestQueuesAreFoundByTheirTypesAndNames(t *testing.T) {
	p := &part{
		slots: make(chan int, 4), wake: make(chan struct{}, 1), jobs: map[string]*job{"a": {done: nil}},
		queue: sendQueue{bytes: 5, limit: 9}, sent: 7, cache: map[string]string{"a": ""},
	}
	p.line.PushBack(1)
	p.slots <- 1
	p.wake <- struct{}{}
	p.blocked.Store(-2)
	n := &node{parts: []any{nil, 3}}
	n.self = n
	n.hidden.Store(p)

	got := Holdings(n)
	maps.DeleteFunc(got, func(_ string, n int64) bool { return n == 0 })
	want := map[string]int64{"rest.part.line": 1, "rest.part.slots": 1, "rest.part.jobs": 1, "rest.part.blocked": 2, "rest.sendQueue.bytes": 5}
	if !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPassThatNobodyEndsIsFound(t *testing.T) {
	gate := flow.NewGate(1 << 20)
	pass := gate.Enter(context.Background(), time.Now(), time.Now(), 100)
	if got := Holdings(&node{parts: []any{gate}}); got["flow.lane.messages"] != 1 || got["flow.Gate.bytes"] != 100 {
		t.Errorf("with a pass: %v", got)
	}
	pass.Cancel()
	for place, n := range Holdings(gate) {
		if n != 0 {
			t.Errorf("without a pass, %s is %d", place, n)
		}
	}
}

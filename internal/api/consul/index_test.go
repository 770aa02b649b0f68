package consul

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/raftcask/raftcask/internal/data/feed"
)

// history is a log with its keys. Entries up to oldest are cut off.
type history struct {
	entries []*feed.Entry
	oldest  uint64
	keys    map[string]uint64
}

func (h *history) Applied() uint64 { return uint64(len(h.entries)) }
func (h *history) Oldest() uint64  { return h.oldest }

func (h *history) Entry(index uint64) (*feed.Entry, error) {
	if index <= h.oldest {
		return nil, errors.New("cut off")
	}
	return h.entries[index-1], nil
}

// write sets or deletes a key. The empty key deletes all.
func (h *history) write(op feed.Op, key string) {
	e := &feed.Entry{Index: h.Applied() + 1, Flush: key == ""}
	switch h.entries = append(h.entries, e); {
	case e.Flush:
		clear(h.keys)
		return
	case op == feed.Set:
		h.keys[key] = e.Index
	default:
		delete(h.keys, key)
	}
	e.Changes = []feed.Change{{Op: op, Key: []byte(key)}}
}

// ask returns the index that a node gives, and the answer.
func (h *history) ask(t *testing.T, node *indexes, s scope, seen uint64) (uint64, string) {
	v, keys := &view{scope: s, revision: h.Applied()}, maps.Clone(h.keys)
	maps.DeleteFunc(keys, func(key string, _ uint64) bool { return !s.has(key) })
	for key, revision := range keys {
		v.add(key, revision)
	}
	return node.of(t.Context(), feed.New(h, nil), v, seen), fmt.Sprint(keys)
}

func newHistory() *history {
	h := &history{keys: map[string]uint64{}}
	h.write(feed.Delete, "first entry")
	return h
}

// TestClientMissesNoChangeAndItsIndexNeverGoesBack lets clients change between nodes that restart,
// and whose log is cut in every second run. With the whole log, all nodes give the same index.
func TestClientMissesNoChangeAndItsIndexNeverGoesBack(t *testing.T) {
	type client struct {
		index  uint64
		answer string
	}
	for seed := range uint64(200) {
		random, h, nodes, cuts := rand.New(rand.NewPCG(seed, 0)), newHistory(), []*indexes{{}, {}}, seed%2 == 0
		scopes, clients := []scope{{name: "p/", prefix: true}, {name: "p/a"}}, make([]client, 4)
		for step := range 300 {
			switch n := random.IntN(20); {
			case n < 8:
				h.write(feed.Op(random.IntN(2)), []string{"p/a", "p/b", "x", "y", "z"}[random.IntN(5)])
			case n == 8 && step%5 == 0:
				h.write(feed.Delete, "")
			case n == 9:
				nodes[random.IntN(2)] = &indexes{}
			case n == 10 && cuts:
				h.oldest = h.Applied()
			default:
				i := random.IntN(len(clients))
				c, s := &clients[i], scopes[i%2]
				index, answer := h.ask(t, nodes[random.IntN(2)], s, c.index)
				if index < max(c.index, 1) || index == c.index && answer != c.answer {
					t.Fatalf("seed %d, step %d: %s at %d follows %s at %d", seed, step, answer, index, c.answer, c.index)
				}
				if fresh, _ := h.ask(t, &indexes{}, s, 0); !cuts && fresh != index {
					t.Fatalf("seed %d, step %d: one node gives %d, and another %d", seed, step, index, fresh)
				}
				*c = client{index, answer}
			}
		}
	}
}

func TestIndexStaysWhenTheLogIsCut(t *testing.T) {
	h, node := newHistory(), &indexes{}
	h.write(feed.Set, "p/a")
	h.write(feed.Set, "p/b")
	h.write(feed.Delete, "p/b")
	for _, s := range []scope{{name: "p/", prefix: true}, {name: "p/a"}, {name: "p/b"}} {
		want, _ := h.ask(t, node, s, 0)
		for _, seen := range []uint64{0, want, 0} {
			h.write(feed.Set, "other")
			h.write(feed.Set, "other")
			h.oldest = h.Applied()
			if got, _ := h.ask(t, node, s, seen); got != want {
				t.Errorf("%v: the index has gone from %d to %d", s, want, got)
			}
		}
	}
}

func TestNodeRemembersLittleOfALargeDeletion(t *testing.T) {
	h, node, s := newHistory(), &indexes{}, scope{name: "p/", prefix: true}
	h.write(feed.Set, "p/a")
	before, _ := h.ask(t, node, s, 0)
	h.write(feed.Delete, "p/a")
	last := h.entries[len(h.entries)-1]
	for range 200 {
		last.Changes = append(last.Changes, feed.Change{Op: feed.Delete, Key: make([]byte, 60_000)})
	}
	if got, _ := h.ask(t, node, s, before); got != last.Index || node.recent.bytes > maxRecentBytes {
		t.Errorf("the index is %d, want %d; the node keeps %d bytes", got, last.Index, node.recent.bytes)
	}
}

package feed

import (
	"errors"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// applyHeads adds an entry with the heads of strings in pieces.
func (n *node) applyHeads(keys ...string) {
	n.apply(keys...)
	changes := n.entries[len(n.entries)-1].Changes
	for i := range changes {
		changes[i].Kind, changes[i].Value = uint8(keyspace.Pieces), []byte("head")
	}
}

func TestLongBitmapsOfOneReadAreLimited(t *testing.T) {
	n, value := start(t), make([]byte, maxJoinedBytes/2)
	n.applyHeads("a", "b", "c")
	n.applyHeads("d")
	limits := Limits{Events: 100, ValueAt: func([]byte, []byte, uint64) ([]byte, error) { return value, nil }}
	events, position, err := n.Read(filterOf(nil, []string{""}), 0, limits)
	if err != nil || position != 1 || len(events) != 3 {
		t.Fatalf("%d events up to %d: %v", len(events), position, err)
	}
	if events[1].Value == nil || events[2].Value != nil {
		t.Errorf("the values have %d and %d bytes", len(events[1].Value), len(events[2].Value))
	}
}

func TestBitmapThatCannotBeReadIsNoEventWithoutAValue(t *testing.T) {
	n, all, damage := start(t), filterOf(nil, []string{""}), errors.New("damage")
	n.apply("a")
	n.applyHeads("b")
	limits := Limits{Events: 100, ValueAt: func([]byte, []byte, uint64) ([]byte, error) { return nil, damage }}
	events, position, err := n.Read(all, 0, limits)
	if err != nil || position != 1 || len(events) != 1 {
		t.Fatalf("%d events up to %d: %v", len(events), position, err)
	}
	_, position, err = n.Read(all, position, limits)
	if !errors.Is(err, damage) || position != 1 {
		t.Errorf("the next read ends at %d: %v", position, err)
	}
}

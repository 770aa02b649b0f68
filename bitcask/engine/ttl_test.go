package engine

import (
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestTransactionKeepsAnExpiryHoweverLongItTakes(t *testing.T) {
	var now atomic.Int64
	now.Store(1_700_000_000_000)
	o := tinyOptions(simdisk.NewMem())
	o.Now = func() time.Time { return time.UnixMilli(now.Load()) }
	s := mustOpen(t, o)
	var b Batch
	must(t, b.Put([]byte("distant"), nil, math.MaxInt64))
	must(t, errors.Join(s.PutWithTTL([]byte("brief"), nil, time.Minute), s.PutWithTTL([]byte("lasting"), nil, NoTTL), s.Write(&b)))
	rewrite := func(tx *Tx) error {
		for _, key := range []string{"brief", "lasting", "distant", "brief"} { // the last one is its own write
			left, err := tx.TTL([]byte(key))
			now.Add(1000)
			must(t, errors.Join(err, tx.PutWithTTL([]byte(key), []byte("new"), left)))
		}
		return nil
	}
	appendUnsettled(t, s, rewrite)
	must(t, s.Update(rewrite))
	distant := NoTTL.Truncate(time.Millisecond) - 8*time.Second
	for key, want := range map[string]time.Duration{"brief": 52 * time.Second, "lasting": NoTTL, "distant": distant} {
		if left, err := s.TTL([]byte(key)); left != want {
			t.Errorf("%s has %v left (%v), want %v", key, left, err, want)
		}
	}
	now.Add(52_000)
	must(t, s.Update(func(tx *Tx) error {
		must(t, tx.Delete([]byte("lasting")))
		for _, key := range []string{"brief", "lasting", "missing"} {
			if _, err := tx.TTL([]byte(key)); !errors.Is(err, ErrNotFound) {
				t.Errorf("the time to live of %s: %v", key, err)
			}
		}
		return nil
	}))
}

package keydir

import (
	"fmt"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// A look at a locked shard would hang.
func TestCountsAndScanSkipShardsThatTheyDoNotNeed(t *testing.T) {
	d := New(1)
	defer d.Close()
	for i := range 5000 {
		d.Put(fmt.Append(nil, i), Item{})
	}
	d.Len()
	key := []byte("new")
	d.Put(key, Item{})
	others := func(do func(*sync.RWMutex)) {
		for i := range d.shards {
			if i != d.ShardOf(key) {
				do(&d.shards[i].mu)
			}
		}
	}
	withOthersLocked := func(fn func()) {
		others((*sync.RWMutex).Lock)
		defer others((*sync.RWMutex).Unlock)
		fn()
	}
	withOthersLocked(func() {
		if d.Len() != 5001 || d.KeyCounts().Databases[0].Keys != 5001 || d.NeededBytes() == 0 {
			t.Errorf("the counts are %+v", d.Counts())
		}
	})
	for i := range 5000 {
		d.Delete(fmt.Append(nil, i))
	}
	withOthersLocked(func() {
		found := 0
		if next := d.Scan(0, 10, func([]byte, Item) { found++ }); found != 1 || next != 0 {
			t.Errorf("a scan finds %d keys, and returns the cursor %d", found, next)
		}
	})
}

func TestCountsOfDatabasesFollowEachChange(t *testing.T) {
	d := New(1)
	defer d.Close()
	var want keyspace.KeyCounts
	check := func(step string) {
		t.Helper()
		if got := d.KeyCounts(); got != want {
			t.Fatalf("after %s: got %+v, want %+v", step, got, want)
		}
	}
	key := func(i int) []byte { return keyspace.InDatabase(i%3, fmt.Append(nil, i)) }
	for i := range 3000 {
		d.Put(key(i), Item{})
		want.Databases[i%3].Keys++
		check("a put")
		d.Put(key(i/2), Item{ExpireAt: 1})
		want.Databases[i/2%3].Expiring += 1 - i%2
		check("an expiry")
	}
	for i := range 1500 {
		d.Delete(key(i))
		want.Databases[i%3].Keys--
		want.Databases[i%3].Expiring--
		check("a deletion")
	}
	d.Clear()
	want = keyspace.KeyCounts{}
	check("Clear")
	if needed := d.NeededBytes(); needed != 0 {
		t.Errorf("no keys need %d bytes", needed)
	}
}

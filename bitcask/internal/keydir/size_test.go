//go:build !race

// These tests do millions of operations in one goroutine. The race detector would find nothing in
// them, and would make them slow.

package keydir

import "testing"

// The test fills 8 of the 1024 shards. Each of them gets as many keys as a shard has in a keydir of
// 7 to 14 million keys.
func TestBytesPerKeyAtTenMillionKeys(t *testing.T) {
	d := New(1)
	defer d.Close()
	const filled = 8 // shards
	buf := make([]byte, 16)
	var n, worst float64
	for i := uint64(0); n < 14_000*filled; i++ {
		key := benchKey(buf, i)
		if d.hash(key)>>54 >= filled {
			continue
		}
		d.Put(key, Item{Version: i})
		n++
		if n > 7_300*filled {
			worst = max(worst, float64(d.Bytes())/n-16)
		}
	}
	t.Logf("at most %.1f bytes + key", worst)
	if worst > 38 {
		t.Fatalf("%.1f bytes per key", worst)
	}
}

func TestBytesPerKeyAtAMillionKeysAndReturnOfMemory(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	const keys = 1_000_000
	d, buf := filled(keys), make([]byte, 16)
	defer d.Close()
	full := d.Bytes()
	t.Logf("%.1f bytes + key", float64(full)/keys-16)
	if full > keys*(16+39) {
		t.Fatalf("%.1f bytes per key", float64(full)/keys-16)
	}
	for i := range uint64(keys * 9 / 10) {
		d.Delete(benchKey(buf, i))
	}
	if d.Bytes() > full/6 { // a sixth, not a tenth: garbage and small tables take memory too
		t.Fatalf("%d bytes with all keys, %d with a tenth", full, d.Bytes())
	}
	for i := uint64(keys * 9 / 10); i < keys; i++ {
		d.Delete(benchKey(buf, i))
	}
	if d.Bytes() != 0 {
		t.Fatalf("%d bytes with no key", d.Bytes())
	}
}

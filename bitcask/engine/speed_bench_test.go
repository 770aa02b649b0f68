package engine

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"
)

func benchStore(b *testing.B, keys int) *Store {
	b.Helper()
	db := openOnDisk(b, Options{MapWrites: true})
	key, value := make([]byte, 16), make([]byte, 256)
	for i := range keys {
		binary.BigEndian.PutUint64(key[8:], uint64(i))
		must(b, db.Put(key, value))
	}
	return db
}

// BenchmarkPutUnsynced: what a put costs when it does not wait for the disk.
func BenchmarkPutUnsynced(b *testing.B) {
	b.Run("calls", func(b *testing.B) { benchPuts(b, openOnDisk(b, Options{})) })
	b.Run("mapped", func(b *testing.B) { benchPuts(b, openOnDisk(b, Options{MapWrites: true})) })
}

func benchPuts(b *testing.B, db *Store) {
	value, key, n := make([]byte, 256), make([]byte, 16), uint64(0)
	b.ReportAllocs()
	for b.Loop() {
		binary.BigEndian.PutUint64(key[8:], n%1_000_000)
		n++
		if err := db.Put(key, value); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkGetRandom: what a get costs when the page cache holds everything.
func BenchmarkGetRandom(b *testing.B) {
	const keys = 1_000_000
	db := benchStore(b, keys)
	r := rand.New(rand.NewPCG(1, 2))
	key := make([]byte, 16)
	b.Run("get", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			binary.BigEndian.PutUint64(key[8:], r.Uint64N(keys))
			if _, err := db.Get(key); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("parallel", func(b *testing.B) {
		b.ReportAllocs()
		b.RunParallel(func(pb *testing.PB) {
			key, buf := make([]byte, 16), make([]byte, 0, 256)
			r := rand.New(rand.NewPCG(rand.Uint64(), 2))
			for pb.Next() {
				binary.BigEndian.PutUint64(key[8:], r.Uint64N(keys))
				if _, err := db.GetInto(key, buf[:0]); err != nil {
					b.Fatal(err)
				}
			}
		})
	})
}

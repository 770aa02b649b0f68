// This program writes an embedded store for TestRecord, which builds it in the checkout of a
// release. Its arguments are a directory, and "close" or "crash". It reads the writes from standard
// input, as JSON.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/raftcask/raftcask/bitcask"
)

func main() {
	var writes []struct {
		Key, Value []byte
		ExpireAt   int64
		Delete     bool
	}
	check(json.NewDecoder(os.Stdin).Decode(&writes))
	store, err := bitcask.Open(os.Args[1], &bitcask.Options{SegmentBytes: 256 << 10, Durability: bitcask.Never})
	check(err)
	for i, w := range writes {
		var b bitcask.Batch
		if w.Delete {
			check(b.Delete(w.Key))
		} else {
			check(b.Put(w.Key, w.Value, w.ExpireAt))
		}
		check(store.Write(&b))
		if i == len(writes)/2 {
			check(store.Merge(context.Background()))
		}
	}
	if os.Args[2] == "close" {
		check(store.Close())
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

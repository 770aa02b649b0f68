// Command embedded prints how many warm gets the engine does in a second of processor time.
package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"syscall"

	"github.com/raftcask/raftcask/bitcask"
)

func main() {
	const keys, gets = 500_000, 2_000_000
	store, err := bitcask.Open(os.Args[1], &bitcask.Options{Durability: bitcask.Never, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	key, value := make([]byte, 16), make([]byte, 100)
	for i := store.Len(); i < keys; i++ {
		binary.BigEndian.PutUint64(key, uint64(i))
		check(store.Put(key, value))
	}
	before := processorSeconds()
	for range gets {
		binary.BigEndian.PutUint64(key, rand.Uint64N(keys))
		value, err = store.GetInto(key, value[:0])
		check(err)
	}
	fmt.Println(gets / (processorSeconds() - before))
	check(store.Close())
}

func processorSeconds() float64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

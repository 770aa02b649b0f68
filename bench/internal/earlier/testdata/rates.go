// Command rates prints how many puts, puts with MapWrites, and warm gets the engine does in a second
// of processor time, and the KiB of anonymous memory that it then has.
package main

import (
	"encoding/binary"
	"fmt"
	"log"
	"log/slog"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strings"
	"syscall"

	"github.com/raftcask/raftcask/bitcask"
)

const keys, gets = 500_000, 2_000_000

func main() {
	store, mappedPuts := fill(true)
	check(store.Close())
	store, puts := fill(false)
	key, value := make([]byte, 16), make([]byte, 100)
	before := processorSeconds()
	for range gets {
		var err error
		binary.BigEndian.PutUint64(key, rand.Uint64N(keys))
		value, err = store.GetInto(key, value[:0])
		check(err)
	}
	fmt.Println(puts, mappedPuts, gets/(processorSeconds()-before), memoryKiB())
	check(store.Close())
}

func memoryKiB() string {
	debug.FreeOSMemory()
	status, err := os.ReadFile("/proc/self/status")
	check(err)
	_, rest, _ := strings.Cut(string(status), "RssAnon:")
	return strings.Fields(rest)[0]
}

// fill returns a new store with all keys, and the rate of the puts.
func fill(mapped bool) (*bitcask.Store, float64) {
	check(os.RemoveAll(os.Args[1]))
	store, err := bitcask.Open(os.Args[1], &bitcask.Options{Durability: bitcask.Never, MapWrites: mapped, Logger: slog.New(slog.DiscardHandler)})
	check(err)
	key, value := make([]byte, 16), make([]byte, 100)
	before := processorSeconds()
	for i := range uint64(keys) {
		binary.BigEndian.PutUint64(key, i)
		check(store.Put(key, value))
	}
	return store, keys / (processorSeconds() - before)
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

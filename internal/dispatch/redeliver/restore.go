package redeliver

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
)

// ReturnAll returns the calls that push back every job of a backup, the last pop first. It takes
// the version of each key below keyspace.Deliveries.
func ReturnAll(versions map[string]uint64) (calls []command.Call) {
	keys := slices.SortedFunc(maps.Keys(versions), func(a, b string) int {
		return cmp.Or(cmp.Compare(versions[b], versions[a]), cmp.Compare(b, a))
	})
	anyRenewal := strconv.AppendInt(nil, math.MaxInt64, 10)
	for _, key := range keys {
		if id, renewal, ok := delivery.IDOf([]byte(key)); ok && !renewal {
			calls = append(calls, newCall(delivery.Return, id[:], anyRenewal))
		}
	}
	return calls
}

// QueueOf returns the key to which a call of ReturnAll returns its jobs. The function get reads the
// store, in which the call must not have run yet.
func QueueOf(call command.Call, get func(key []byte) ([]byte, error)) (db int, key string, _ error) {
	id := delivery.ID(call.Args[2])
	stored, err := get(id.Key())
	if err != nil {
		return 0, "", err
	}
	record, err := delivery.ParseRecord(stored)
	return id.DB(), string(record.List), err
}

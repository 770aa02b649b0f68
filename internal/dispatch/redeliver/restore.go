package redeliver

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/command"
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

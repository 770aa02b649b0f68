package command

// This file has the commands on HyperLogLogs. These are strings in Redis's format (package hll), so
// they can move between the two servers.

import (
	"errors"

	"github.com/raftcask/raftcask/internal/command/internal/hll"
)

const sketchesLimited = differs("The values are limited to 64 MiB in total.")

var hyperLogLogRows = []*Spec{
	row("pfadd", -2, Write, growFast, oneKey(appends|logged), "hyperloglog", "2.8.9", "key [element [element ...]]", "Add elements to a HyperLogLog.", runPFAdd, differs("Each change writes the whole value, at most 12 KiB, to the log.")),
	row("pfcount", -2, Read, read, allKeys(reads), "hyperloglog", "2.8.9", "key [key ...]", "Estimate the number of different elements in HyperLogLogs.", runPFCount, "It never writes the count into the value. "+sketchesLimited),
	row("pfmerge", -2, Write, grow, storesKeys(appends|flagAccess|logged), "hyperloglog", "2.8.9", "destkey [sourcekey [sourcekey ...]]", "Add the elements of HyperLogLogs to another one.", runPFMerge, sketchesLimited),
}

// needSketch ends the command after an error of package hll.
func needSketch(err error) {
	switch {
	case errors.Is(err, hll.ErrNotSketch):
		panic(Err("WRONGTYPE Key is not a valid HyperLogLog string value."))
	case err != nil:
		panic(Err("INVALIDOBJ Corrupted HLL object detected"))
	}
}

// mergeSketches adds the values of keys to s, as they are at one moment.
func mergeSketches(tx Tx, s *hll.Sketch, keys [][]byte) {
	stored, err := fetchAll(tx, keys, maxReplyBytes)
	if errors.Is(err, ErrTooMuch) {
		panic(*refuse("the values are longer than %d bytes together", maxReplyBytes))
	}
	must(err)
	for i, value := range stored {
		if value != nil {
			needSketch(s.Merge(value))
		} else if meta, _ := tx.Lookup(keys[i]); !meta.Kind.IsString() {
			panic(errWrongType)
		}
	}
}

func runPFAdd(tx Tx, args [][]byte) Reply {
	value, meta, found := fetch(tx, args[1])
	if !found {
		var s hll.Sketch
		s.Add(args[2:])
		return putString(tx, "pfadd", args[1], s.Encode(), 0, Int(1))
	}
	changed, err := hll.Add(value, args[2:])
	needSketch(err)
	if changed == nil {
		return Int(0)
	}
	return putString(tx, "pfadd", args[1], changed, meta.ExpireAt, Int(1))
}

func runPFCount(tx Tx, args [][]byte) Reply {
	if len(args) > 2 {
		return Int(countTogether(tx, args[1:]))
	}
	value, _, found := fetch(tx, args[1])
	if !found {
		return Int(0)
	}
	n, err := hll.Count(value)
	needSketch(err)
	return Int(n)
}

func countTogether(tx Tx, keys [][]byte) int64 {
	var s hll.Sketch
	mergeSketches(tx, &s, keys)
	return s.Count()
}

func runPFMerge(tx Tx, args [][]byte) Reply {
	var s hll.Sketch
	mergeSketches(tx, &s, args[1:])
	meta, _ := tx.Lookup(args[1])
	return putString(tx, "pfadd", args[1], s.Encode(), meta.ExpireAt, OK())
}

package command

// This file has the ids of the entries of streams.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
)

// streamID is the id of an entry: a time in Unix milliseconds, and a number within that time.
type streamID struct{ Ms, Seq uint64 }

const (
	streamIDBytes   = 16
	maxStreamIDText = 127 // as in Redis
)

var (
	maxStreamID = streamID{math.MaxUint64, math.MaxUint64}
	errStreamID = Err("ERR Invalid stream ID specified as stream command argument")
)

func (id streamID) less(other streamID) bool {
	return cmp.Or(cmp.Compare(id.Ms, other.Ms), cmp.Compare(id.Seq, other.Seq)) < 0
}

func (id streamID) zero() bool { return id == streamID{} }

// next returns the following id, and false if there is none.
func (id streamID) next() (streamID, bool) {
	if id.Seq++; id.Seq == 0 {
		id.Ms++
	}
	return id, !id.zero()
}

// previous returns the preceding id, and false if there is none.
func (id streamID) previous() (streamID, bool) {
	if id.Seq--; id.Seq == math.MaxUint64 {
		id.Ms--
	}
	return id, id != maxStreamID
}

func (id streamID) text() []byte {
	b := strconv.AppendUint(make([]byte, 0, 24), id.Ms, 10)
	return strconv.AppendUint(append(b, '-'), id.Seq, 10)
}

func (id streamID) reply() Reply { return Bulk(id.text()) }

// under returns a key of the tree: the prefix, and the id in a form that sorts as ids do.
func (id streamID) under(prefix []byte) []byte {
	key := append(make([]byte, 0, len(prefix)+streamIDBytes), prefix...)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key, id.Ms), id.Seq)
}

// idAtEnd is the inverse of under.
func idAtEnd(key []byte) streamID {
	if len(key) < streamIDBytes {
		panic(errStreamDamaged)
	}
	key = key[len(key)-streamIDBytes:]
	return streamID{binary.BigEndian.Uint64(key), binary.BigEndian.Uint64(key[8:])}
}

// parseStreamID reads ms-seq, or ms alone, which gets the given seq.
func parseStreamID(arg []byte, seq uint64) (streamID, bool) {
	before, after, both := bytes.Cut(arg, []byte("-"))
	ms, ok := parseIDPart(before)
	if ok && both {
		seq, ok = parseIDPart(after)
	}
	return streamID{ms, seq}, ok && len(arg) <= maxStreamIDText
}

// parseIDPart is as lenient as C's strtoull, which Redis uses.
func parseIDPart(b []byte) (uint64, bool) {
	if len(b) > maxStreamIDText {
		return 0, false
	}
	n, err := strconv.ParseUint(string(bytes.TrimPrefix(bytes.TrimLeft(b, " \t\n\v\f\r"), []byte("+"))), 10, 64)
	return n, err == nil
}

// idArg ends the command if arg is not an id. A missing second part is seq.
func idArg(arg []byte, seq uint64) streamID {
	id, ok := parseStreamID(arg, seq)
	if !ok {
		panic(errStreamID)
	}
	return id
}

func idArgs(args [][]byte) []streamID {
	ids := make([]streamID, len(args))
	for i, arg := range args {
		ids[i] = idArg(arg, 0)
	}
	return ids
}

// idOrEdge is idArg, but also takes - and + for the lowest and the highest id.
func idOrEdge(arg []byte, seq uint64) streamID {
	switch string(arg) {
	case "-":
		return streamID{}
	case "+":
		return maxStreamID
	}
	return idArg(arg, seq)
}

// startID returns the first id of an interval. A ( before the id excludes it.
func startID(arg []byte) streamID {
	return intervalEnd(arg, 0, streamID.next, "ERR invalid start ID for the interval")
}

// endID returns the last id of an interval.
func endID(arg []byte) streamID {
	return intervalEnd(arg, math.MaxUint64, streamID.previous, "ERR invalid end ID for the interval")
}

func intervalEnd(arg []byte, seq uint64, inward func(streamID) (streamID, bool), empty string) streamID {
	if len(arg) < 2 || arg[0] != '(' {
		return idOrEdge(arg, seq)
	}
	id, ok := inward(idArg(arg[1:], seq))
	if !ok {
		panic(Err(empty))
	}
	return id
}

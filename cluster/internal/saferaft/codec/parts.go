package codec

import (
	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/buffer"
)

// raft's transport decodes the data of an entry 256 KiB at a time. Each time, it copies everything
// that it has decoded so far into a new slice. For an entry of 7 MB that adds up to 100 MB on each
// follower, and all other writes wait meanwhile. So a large entry is sent in parts, and each part
// is read in one step. The receiver joins them before raft sees them. If raft sets MaxInitLen in
// its codec one day, entries need no parts any more.

// PartBytes is the most that go-msgpack v2.1.5 reads in one step.
const PartBytes = 256 << 10

// logPart is the type of an entry that only holds a part of a large entry's data or extension. The
// parts precede the large entry, which holds the rest. A part has no index, so a node that does not
// know the type refuses the request. Extensions are large only from feature level 1 on.
const logPart = ^raft.LogType(0)

// InParts returns the request with its large entries split into parts. It does not modify req,
// because raft still uses it.
func InParts(req *raft.AppendEntriesRequest) *raft.AppendEntriesRequest {
	parts := 0
	for _, e := range req.Entries {
		parts += len(e.Data)/PartBytes + len(e.Extensions)/PartBytes
	}
	if parts == 0 {
		return req
	}
	split := *req
	split.Entries = make([]*raft.Log, 0, len(req.Entries)+parts)
	for _, e := range req.Entries {
		last := *e
		for len(last.Data) > PartBytes {
			split.Entries = append(split.Entries, &raft.Log{Type: logPart, Data: last.Data[:PartBytes]})
			last.Data = last.Data[PartBytes:]
		}
		for len(last.Extensions) > PartBytes {
			split.Entries = append(split.Entries, &raft.Log{Type: logPart, Extensions: last.Extensions[:PartBytes]})
			last.Extensions = last.Extensions[PartBytes:]
		}
		split.Entries = append(split.Entries, &last)
	}
	return &split
}

// JoinParts undoes InParts. Parts that belong to no entry stay in the request, so the request is
// refused.
func JoinParts(req *raft.AppendEntriesRequest) {
	whole := req.Entries[:0]
	first := 0 // index of the entry's first part
	for i, e := range req.Entries {
		switch {
		case e == nil:
		case e.Type == logPart:
			if i+1 < len(req.Entries) {
				continue
			}
		case i > first:
			parts := req.Entries[first : i+1]
			e.Data = joined(parts, func(part *raft.Log) []byte { return part.Data })
			e.Extensions = joined(parts, func(part *raft.Log) []byte { return part.Extensions })
		}
		whole = append(whole, e)
		first = i + 1
	}
	clear(req.Entries[len(whole):])
	req.Entries = whole
}

// joined returns one field of all parts in one piece.
func joined(parts []*raft.Log, field func(*raft.Log) []byte) []byte {
	size := 0
	for _, part := range parts {
		size += len(field(part))
	}
	all := buffer.Grow(nil, size)
	for _, part := range parts {
		all = append(all, field(part)...)
	}
	return all
}

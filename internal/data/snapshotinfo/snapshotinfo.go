// Package snapshotinfo has the description of a snapshot. It is saved with the snapshot as JSON,
// and travels with it to other nodes, which may run another release.
package snapshotinfo

import (
	"encoding/json"

	"github.com/hashicorp/raft"
)

// Info describes a snapshot, and the log that it replaces.
type Info struct {
	raft.SnapshotMeta
	LogDigest uint32      `json:",omitempty"` // of the log up to the snapshot's last entry
	Terms     []TermStart `json:",omitempty"` // where the terms of that log began
	Sent      *Sending    `json:",omitempty"` // only in a stream
}

// TermStart is the first entry of a term.
type TermStart struct {
	Index, Term uint64
	// Digest is that of the log up to this entry. It is 0 if an older version wrote the entry,
	// without a random extension.
	Digest uint32
	// These are the index and the term of the skip entry, if the log has skipped to Index.
	SkippedFrom, SkippedIn uint64 `json:",omitempty"`
}

// Sending is what a sender tells for the receiver's log.
type Sending struct {
	Reason   string // why the receiver gets a snapshot
	Unmerged string `json:",omitempty"` // why that is not merged
}

// Parse reads a description.
func Parse(data []byte) (*Info, error) {
	info := new(Info)
	return info, json.Unmarshal(data, info)
}

// LastSkip returns the place to which the log has last skipped, or the zero value.
func (info *Info) LastSkip() (last TermStart) {
	for _, start := range info.Terms {
		if start.SkippedIn != 0 {
			last = start
		}
	}
	return last
}

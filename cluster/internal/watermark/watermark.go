// Package watermark has what nodes remember of each other's logs, as they send it and save it.
// cluster/heal_watermarks.go says how they use it.
package watermark

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"path/filepath"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// File has a Set as one line of JSON, and then the CRC-32 of that line in hexadecimal.
const File = "marks"

// Entry is an entry that a node has applied.
type Entry struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
	// Time is the store's LoggedTime at that entry, or 0 from release 0.9 or an earlier one.
	Time int64 `json:"time,omitempty"`
}

func (e Entry) compare(other Entry) int {
	return cmp.Or(cmp.Compare(e.Term, other.Term), cmp.Compare(e.Index, other.Index))
}

// Max returns the later of two entries, as Raft orders the ends of logs.
func (e Entry) Max(other Entry) Entry {
	if cmp.Or(e.compare(other), cmp.Compare(e.Time, other.Time)) < 0 {
		return other
	}
	return e
}

// Abandons reports whether the log that has e has gone on without the other entry. That entry would
// come after e, but its time is earlier. The time never falls along one log, so the two are of
// different histories, whatever the clocks have shown.
func (e Entry) Abandons(other Entry) bool {
	return other.compare(e) > 0 && other.Time != 0 && other.Time < e.Time
}

// Set is datadir.Watermarks with the times of the entries.
type Set struct {
	ClusterID string           `json:"cluster_id"`
	Of        map[string]Entry `json:"of"`
	Voters    []string         `json:"voters,omitempty"`
	Start     uint32           `json:"start,omitempty"`
}

// Read reads the file in a data directory. It returns the zero value if there is none.
func Read[S any](fs vfs.FS, dir string) (S, error) {
	var set, none S
	name := filepath.Join(dir, File)
	data, err := vfs.ReadFile(fs, name)
	if errors.Is(err, iofs.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	line, _, _ := bytes.Cut(data, []byte("\n"))
	if !bytes.Equal(data, withChecksum(line)) {
		return none, fmt.Errorf("%s does not match its checksum", name)
	}
	if err := json.Unmarshal(line, &set); err != nil {
		return none, fmt.Errorf("%s: %w", name, err)
	}
	return set, nil
}

// Write replaces the file.
func Write(fs vfs.FS, dir string, set any) error {
	line, err := json.Marshal(set)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fs, dir, File, withChecksum(line))
}

func withChecksum(line []byte) []byte {
	return fmt.Appendf(nil, "%s\n%08x\n", line, crc32.ChecksumIEEE(line))
}

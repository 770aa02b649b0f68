package fsm

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestSnapshotYieldsOnlyToWritersThatItCanOutrun measures on a virtual clock, which moves only
// while the snapshot rests.
func TestSnapshotYieldsOnlyToWritersThatItCanOutrun(t *testing.T) {
	const size, whole = 8 << 20, time.Second * (8 << 20) / busyRate
	for name, tc := range map[string]struct {
		writes      bool
		room        int64 // for the log that the receiver needs
		least, most time.Duration
	}{
		"nobody writes":                 {false, minHoldBytes, 0, 0},
		"clients write":                 {true, minHoldBytes, whole * 9 / 10, whole * 11 / 10},
		"the log will soon be too long": {true, 100, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				n := openOn(t, simdisk.NewMem(), "db")
				n.fill(t, 1, 10)
				n.takeSnapshot(t, 10)
				saved, err := n.snapshots.List()
				must(t, err)
				_, snapshot, err := n.snapshots.Open(saved[0].ID)
				must(t, err)
				defer snapshot.Close()
				out := snapshot.(*outgoing)
				out.stream, out.hold.bytes = strings.NewReader(strings.Repeat("x", size)), tc.room
				if tc.writes {
					n.fill(t, 11, 20)
				}
				began := time.Now()
				sent, err := io.Copy(io.Discard, snapshot)
				if took := time.Since(began); err != nil || sent != size || took < tc.least || took > tc.most {
					t.Errorf("%d bytes took %v, want %v to %v: %v", sent, took, tc.least, tc.most, err)
				}
			})
		})
	}
}

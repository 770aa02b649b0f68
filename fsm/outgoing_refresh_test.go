package fsm

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// sendRefreshed gives a follower what a leader has applied, and returns the follower's log.
func sendRefreshed(t *testing.T, leader, follower *node) string {
	t.Helper()
	opened, stream, err := leader.snapshots.Open(leader.newestID(t))
	must(t, err)
	defer stream.Close()
	meta, unmerged, err := stream.(*outgoing).Refresh(t.Context(), "a test")
	must(t, err)
	if applied, _ := leader.store.Applied(); unmerged != "" || meta != opened || meta.Index != applied || len(meta.Configuration.Servers) != 1 {
		t.Fatalf("raft has the metadata %+v; unmerged: %q", opened, unmerged)
	}
	sink, err := follower.snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	must(t, err)
	if n, err := io.Copy(sink, stream); err != nil || n != meta.Size {
		t.Fatalf("%d bytes of %d: %v", n, meta.Size, err)
	}
	must(t, sink.Close())
	_, arrived, err := follower.snapshots.Open(sink.ID())
	must(t, err)
	var log bytes.Buffer
	must(t, New(follower.store, slog.New(slog.NewTextHandler(&log, nil))).Restore(arrived))
	want, err := leader.store.Digest()
	must(t, err)
	if got, err := follower.store.Digest(); err != nil || got != want || follower.log.Point(meta.Index) != leader.log.Point(meta.Index) {
		t.Errorf("the follower has %+v and %+v, want %+v and %+v: %v", got, follower.log.Point(meta.Index), want, leader.log.Point(meta.Index), err)
	}
	return log.String()
}

func TestRefreshedSnapshotEndsAtTheAppliedEntry(t *testing.T) {
	leader, follower := open(t, t.TempDir()), open(t, t.TempDir())
	leader.fill(t, 1, 10)
	leader.takeSnapshot(t, 10)
	leader.fill(t, 11, 50)
	if log := sendRefreshed(t, leader, follower); !strings.Contains(log, `reason="a test"`) || !strings.Contains(log, "merged=true") {
		t.Errorf("the follower has logged %q", log)
	}
	leader.fill(t, 51, 300)
	leader.takeSnapshot(t, 300)
	leader.log.Compact(300, 0)
	if first := leader.store.FirstIndex(); first != 50 {
		t.Errorf("the follower needs the log from entry 50 on, and it begins with %d", first)
	}
}

func TestLeaderWithAFullDiskSendsASnapshot(t *testing.T) {
	disk := simdisk.NewMem()
	leader := openOn(t, disk, "leader")
	disk.SetLimit(disk.Used() + 8<<20)
	for index := uint64(1); leader.log.StoreLog(command(index, 1, 1, fmt.Sprint("k", index%5), strings.Repeat("v", 64<<10))) == nil; index++ {
		leader.takeSnapshot(t, index)
	}
	leader.store.ForgetBefore(leader.log.saved().Index + 1)
	for tries := 0; !leader.store.Checkpoints()[0].Emptied; tries++ {
		if err := leader.store.Merge(t.Context()); tries > 10 {
			t.Fatalf("the saved snapshot keeps its files: %v", err)
		}
	}
	disk.SetLimit(1)
	sendRefreshed(t, leader, open(t, t.TempDir()))
	disk.SetLimit(0)
}

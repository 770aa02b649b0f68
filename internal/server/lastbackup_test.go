package server

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/lastbackup"
)

func TestBackupSucceedsThoughItsTimeCannotBeStored(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		m := roles[1]
		conn := m.dial()
		conn.send("RAFTCASK BACKUP").gets("{")
		r.kill(roles[0], roles[2])
		conn.send("RAFTCASK BACKUP-DONE").gets("{}")
		file, err := m.disk.OpenRead(filepath.Join(rackDir, lastbackup.File))
		if err != nil {
			r.t.Fatalf("the time does not wait in the directory: %v", err)
		}
		_ = file.Close()
	})
}

func TestBackupKeepsNoIdleClusterWriting(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.leader()
		group, follower := m.node().Group(), m.dial()
		time.Sleep(time.Minute)
		before := group.AppliedIndex()
		m.dial("RAFTCASK BACKUP").send("RAFTCASK BACKUP-DONE").gets("{}")
		follower.send("RAFTCASK BACKUP-FOLLOW").gets("{")
		for range 5 {
			follower.send("RAFTCASK BACKUP-DONE").gets("{}")
			follower.send(fmt.Sprintf("RAFTCASK BACKUP-LOG %d 0", group.AppliedIndex())).next()
			time.Sleep(10 * time.Second)
		}
		if writes := group.AppliedIndex() - before; writes != 1 {
			r.t.Errorf("one full copy has caused %d writes", writes)
		}
	})
}

package backups

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// withKeeper runs a test in simulated time. The store has one entry, and so has the leader.
func withKeeper(t *testing.T, test func(t *testing.T, k *Keeper, connect func() (Connection, func()))) {
	vtime.Test(t, func(t *testing.T) {
		log := slog.New(slog.DiscardHandler)
		store, err := engine.Open("db", &engine.Options{FS: simdisk.NewMem(), Logger: log})
		want(t, err, "")
		want(t, store.Put([]byte("k"), []byte("v")), "")
		k := &Keeper{Store: store, Dir: t.TempDir(), Log: log, CatchUp: func(context.Context) error { return nil }}
		t.Cleanup(func() {
			k.Wait()
			want(t, store.Close(), "")
		})
		test(t, k, func() (Connection, func()) {
			ctx, cancel := context.WithCancel(t.Context())
			return ctx.Done(), cancel
		})
	})
}

// want checks the text of an error; an empty text stands for no error.
func want(t *testing.T, err error, text string) {
	t.Helper()
	if (err == nil) != (text == "") || err != nil && !strings.Contains(err.Error(), text) {
		t.Fatalf("got %v, want %q", err, text)
	}
}

func begin(t *testing.T, k *Keeper, conn Connection) error {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
	defer cancel()
	_, err := k.Begin(ctx, conn)
	return err
}

func read(k *Keeper, conn Connection) error {
	_, err := k.Read(conn, 1, 0, 64)
	return err
}

func TestClientThatGoesAwayOrStallsFreesItsPlace(t *testing.T) {
	withKeeper(t, func(t *testing.T, k *Keeper, connect func() (Connection, func())) {
		var hangUp func()
		for range maxRunning {
			var conn Connection
			conn, hangUp = connect()
			want(t, begin(t, k, conn), "")
			want(t, begin(t, k, conn), "") // replaces the first
		}
		late, _ := connect()
		want(t, begin(t, k, late), "the limit")
		want(t, read(k, late), "no backup runs")
		hangUp()
		synctest.Wait()
		gone, hangUp := connect()
		hangUp()
		want(t, begin(t, k, gone), "closed")
		want(t, begin(t, k, late), "")
		time.Sleep(maxSilence + 2*checkEvery)
		want(t, read(k, late), "read nothing")
		want(t, k.Done(late), "read nothing")
		for range maxRunning {
			conn, _ := connect()
			want(t, begin(t, k, conn), "")
		}
	})
}

func TestSlowClientGetsOneDay(t *testing.T) {
	withKeeper(t, func(t *testing.T, k *Keeper, connect func() (Connection, func())) {
		conn, _ := connect()
		want(t, begin(t, k, conn), "")
		b := k.backupOf(conn)
		b.mu.Lock()
		b.began = b.began.Add(10*time.Minute - maxDuration) // a whole day takes long to simulate
		b.mu.Unlock()
		for range 3 {
			want(t, read(k, conn), "")
			time.Sleep(maxSilence - time.Minute)
		}
		want(t, read(k, conn), "longer than")
	})
}

func TestBackupGivesWayOnAFullDisk(t *testing.T) {
	withKeeper(t, func(t *testing.T, k *Keeper, connect func() (Connection, func())) {
		var full atomic.Bool
		fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if full.Load() && op.Kind == simdisk.OpWrite {
				return &simdisk.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		store, err := engine.Open("db", &engine.Options{FS: fs, Logger: k.Log})
		want(t, err, "")
		t.Cleanup(func() { full.Store(false); want(t, store.Close(), "") })
		k.Store = store
		want(t, errors.Join(store.Put([]byte("k"), nil), store.Put([]byte("k"), nil)), "")
		conn, _ := connect()
		want(t, begin(t, k, conn), "")
		want(t, store.Merge(t.Context()), "")
		time.Sleep(2 * checkEvery)
		want(t, read(k, conn), "") // from a file that the merge has replaced
		full.Store(true)
		for range 20 {
			want(t, store.Put([]byte("k"), nil), "space")
			time.Sleep(checkEvery / 10)
		}
		want(t, read(k, conn), "the disk is full")
	})
}

func TestNodeThatMayLackWritesServesNoBackup(t *testing.T) {
	withKeeper(t, func(t *testing.T, k *Keeper, connect func() (Connection, func())) {
		conn, _ := connect()
		k.CatchUp = func(context.Context) error { return errors.New("cut off") }
		for range maxRunning + 1 {
			want(t, begin(t, k, conn), "no leader confirms")
		}
		k.CatchUp = func(context.Context) error { return &cluster.BehindError{Applied: 1, ReadIndex: 3} }
		want(t, begin(t, k, conn), "2 entries behind its leader")
		k.CatchUp = func(context.Context) error { return k.Store.Put([]byte("late"), nil) }
		description, err := k.Begin(t.Context(), conn)
		if err != nil || !strings.Contains(string(description), `"applied_index":2`) {
			t.Errorf("%s, %v", description, err)
		}
	})
}

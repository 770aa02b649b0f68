package backup

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func originalAndRestored() (original, restored *oneKey) {
	return &oneKey{id: "original", index: 5}, &oneKey{id: "restored", index: 2 * keyspace.SkippedIndexes}
}

// follow starts a continuous backup, and logs some writes.
func (w *world) follow(writes int) running {
	c, _ := originalAndRestored()
	r := w.start(c, true)
	r.reconcile()
	for range writes {
		r.log(false)
	}
	return r
}

// countReads counts the downloads of pieces and of the log from now on.
func (w *world) countReads() *atomic.Int32 {
	reads := new(atomic.Int32)
	w.intercept(func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.Contains(r.URL.Path, "/data/") || strings.Contains(r.URL.Path, "/log/") {
			reads.Add(1)
		}
		return false
	})
	return reads
}

func TestRestoreDoesNotReturnTheDataOfStaging(t *testing.T) {
	inWorld(t, func(w *world) {
		production, staging := originalAndRestored()
		w.backUp(production)
		w.backUp(staging)
		w.wantText(&w.said, "back up once with --owner restored")
		w.wantRefused(w.origin(address), latest, address+"/original")
		for _, c := range []*oneKey{production, staging} {
			if got, err := w.restore(w.origin(address+"/"+c.id), latest); got != c.state() {
				w.t.Errorf("the folder of %s gives %q, %v", c.id, got, err)
			}
		}
		staging.owner = staging.id
		w.backUp(staging)
		w.wantRestored(staging)
		w.wantText(&w.said, "restoring cluster restored, a restored or recovered cluster that came after original")
	})
}

func TestRestoreRefusesAMomentAfterTheEndOfTheBucket(t *testing.T) {
	inWorld(t, func(w *world) {
		r, reads := w.follow(3), w.countReads()
		time.Sleep(time.Minute)
		w.wantRefused(w.origin(address), justAfter(time.Now()), "with revision 8 at 2000-01-01T00:00:03")
		if reads.Load() > 0 {
			w.t.Errorf("%d objects were read", reads.Load())
		}
		idle := justAfter(time.Now())
		time.Sleep(time.Minute)
		w.must(r.upload(w.archive(r.c))) // it shows that nothing was written meanwhile
		if got, err := w.restore(w.origin(address), idle); got != r.c.state() {
			w.t.Errorf("the restore gives %q, %v", got, err)
		}
	})
}

func TestEncryptedCopyDoesNotLockOutTheOriginal(t *testing.T) {
	inWorld(t, func(w *world) {
		production, staging := originalAndRestored()
		key, err := age.GenerateX25519Identity()
		w.must(err)
		staging.to, err = seal.ParseRecipients([]string{key.Recipient().String()})
		w.must(err)
		w.backUp(production)
		w.wantText(strings.Split(w.said.String(), "\n")[0], "at http://127.0.0.1:1, not encrypted")
		w.backUp(staging)
		_, err = w.tryStart(&oneKey{id: "third", index: 2 * staging.index}, false)
		w.wantText(err, "never continued without encryption")
		production.owner = production.id
		w.backUp(production)
		w.wantRestored(production)
	})
}

func TestOwnerThatStaysInTheSettingsUndoesNoLaterClaim(t *testing.T) {
	inWorld(t, func(w *world) {
		old, moved := originalAndRestored()
		old.owner, moved.owner = old.id, moved.id
		w.backUp(old)
		w.backUp(moved)
		w.backUp(old)
		w.wantRestored(moved)
		for _, old.owner = range []string{"", old.id} {
			w.backUp(old)
		}
		w.wantRestored(old)
	})
}

func TestBucketOfRelease08RestoresAndGoesOn(t *testing.T) {
	inWorld(t, func(w *world) {
		as08 := func() {
			for _, name := range w.Names("raftcask.json") {
				w.Delete(name)
			}
			w.Put("prod/raftcask.json", fmt.Appendf(nil, `{"format":1,"clusters":["original","restored"],"encrypted":false,"keep_ns":%d}`, 30*day))
		}
		first, second := originalAndRestored()
		w.backUp(first)
		w.backUp(second)
		as08()
		w.wantRefused(w.origin(address), latest, "several clusters")
		if got, err := w.restore(w.origin(address+"/restored"), latest); got != second.state() {
			w.t.Fatalf("the folder gives %q, %v", got, err)
		}
		second.owner = second.id
		w.Put("prod/raftcask.lock", []byte(`{"host":"with 0.8","pid":1,"token":"other"}`))
		_, err := w.tryStart(second, false)
		w.wantText(err, "another backup writes there")
		for range 2 {
			time.Sleep(10 * day)
			w.backUp(second)
		}
		w.wantRestored(second)
		w.wantText(len(w.Names("restored/base-")), "3")
		w.backUp(first)
		w.backUp(second)
		as08()
		w.wantRefused(w.origin(address), latest, "several clusters")
	})
}

func TestMomentOfAnEarlierRestoreIsRefusedForTheLatestCluster(t *testing.T) {
	inWorld(t, func(w *world) {
		first, second := originalAndRestored()
		w.backUp(first)
		march := justAfter(time.Now())
		w.backUp(first)
		second.owner = second.id
		w.backUp(second)
		w.wantRefused(w.origin(address), march, "restore from "+address+"/original")
	})
}

func TestBackupUploadsArchivedPiecesAgain(t *testing.T) {
	for _, class := range []string{"GLACIER", "ColdArchive", "STANDARD"} {
		inWorld(t, func(w *world) {
			c, _ := originalAndRestored()
			r, archive := w.start(c, false), w.archive(c)
			w.must(r.upload(archive))
			for _, name := range w.Names("/data/") {
				w.Archive(name, class)
			}
			w.wantRefused(w.origin(address), latest, "is archived")
			w.must(r.upload(archive))
			w.wantRestored(c)
		})
	}
}

func TestRunningBackupRepairsWhatTheStoreLoses(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.follow(0)
		for _, part := range []string{"/log/", "/data/", "/base-", "raftcask.json"} {
			r.log(false)
			r.reconcile()
			for _, name := range w.Names(part) {
				w.Delete(name)
			}
			time.Sleep(auditEvery)
			r.log(false)
			r.reconcile()
			w.wantRestored(r.c)
		}
	})
}

func TestBackupThatTheStoreDoesNotListFails(t *testing.T) {
	for _, part := range []string{"/data/", "/base-", "/log/"} {
		inWorld(t, func(w *world) {
			w.intercept(func(out http.ResponseWriter, r *http.Request) bool {
				hidden := strings.Contains(r.URL.Query().Get("prefix"), part)
				if hidden {
					fmt.Fprint(out, "<ListBucketResult><Name>backups</Name></ListBucketResult>")
				}
				return hidden
			})
			c, _ := originalAndRestored()
			r := w.start(c, true)
			var err error
			for i := 0; i <= maxRepairs && err == nil; i++ {
				if err = r.upload(w.archive(c)); err == nil {
					r.log(false)
					_, err = r.audit(w.t.Context(), false)
				}
			}
			w.wantText(err, "the store does not list what was written")
		})
	}
}

func TestLagStopsCountingWhileTheLogCannotBeRestored(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		dial := func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			go serveLog(far, 1)
			dials.Add(1)
			return near, nil
		}
		d := &followed{t: t, disk: simdisk.NewMem()}
		d.must(d.run(func(dir *directory) error {
			d.must(beginLog(dir))
			f := &follower{dest: dir, stderr: io.Discard, options: client.Options{Addrs: []string{"node:1"}, Timeout: time.Minute, Dialer: dial}}
			f.based.Store(2)
			time.AfterFunc(5*time.Second, func() { _, _, _ = f.newest() }) // it finds no whole copy
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			return f.copyLog(ctx)
		}))
		if dials.Load() != 2 {
			t.Errorf("the backup has used %d connections, and the node counts the first for the lag", dials.Load())
		}
	})
}

func TestLongLogIsRestoredFromAStoreThatListsBadly(t *testing.T) {
	byHash := func(a, b string) int {
		return cmp.Or(cmp.Compare(crc32.ChecksumIEEE([]byte(a)), crc32.ChecksumIEEE([]byte(b))), cmp.Compare(a, b))
	}
	for _, order := range []func(a, b string) int{nil, byHash} {
		inWorld(t, func(w *world) {
			w.PageSize, w.Order = 3, order
			r := w.follow(30)
			w.must(r.upload(w.archive(r.c)))
			for range 30 {
				r.log(false)
			}
			var pages atomic.Int32
			w.intercept(func(out http.ResponseWriter, r *http.Request) bool {
				switch q := r.URL.Query(); {
				case q.Has("start-after") && q.Has("continuation-token"):
					out.WriteHeader(http.StatusBadRequest)
				case q.Has("prefix") && pages.Add(1)%3 == 0:
					time.Sleep(defaultTimeout / 2)
					out.WriteHeader(http.StatusServiceUnavailable)
				default:
					return false
				}
				return true
			})
			w.wantRestored(r.c)
		})
	}
}

func TestBackupWaitsForAProxyWithoutARoute(t *testing.T) {
	inWorld(t, func(w *world) {
		r, end := w.follow(1), time.Now().Add(2*time.Minute)
		w.intercept(func(out http.ResponseWriter, r *http.Request) bool {
			down := time.Now().Before(end)
			if down {
				http.NotFound(out, r)
			}
			return down
		})
		r.log(false)
		w.wantRestored(r.c)
	})
}

func TestRestoreRefusesBeforeItDownloads(t *testing.T) {
	inWorld(t, func(w *world) {
		r, reads := w.follow(10), w.countReads()
		w.wantRefused(w.origin(address), target{index: r.c.index + 1, millis: latest.millis}, "ends before revision 16")
		w.Delete(w.Names("/log/")[5])
		w.wantRefused(w.origin(address), latest, "lacks the entries 10 to 10; it reaches revision 9")
		if reads.Load() > 0 {
			w.t.Errorf("%d objects were read", reads.Load())
		}
	})
}

func TestRestoreShowsItsProgress(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.follow(3)
		w.intercept(func(http.ResponseWriter, *http.Request) bool {
			time.Sleep(6 * time.Second)
			return false
		})
		w.wantRestored(r.c)
		w.wantText(&w.said, " objects (0%)")
	})
}

func TestInspectFindsARecentFlushWithoutReadingTheRest(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.follow(10)
		r.log(true)
		since := justAfter(time.Now())
		r.log(true)
		r.log(false)
		reads := w.countReads()
		c, err := inspect(w.command(io.Discard), w.origin(address), &since)
		if err != nil || len(c.Damage) > 0 || len(c.Flushes) != 1 || c.Flushes[0].Revision != 17 || !c.Flushes[0].Restorable || reads.Load() != 2 {
			w.t.Errorf("after %d reads: %+v, %v", reads.Load(), c, err)
		}
	})
}

func TestInspectTakesNothingPrunedForDamage(t *testing.T) {
	for _, part := range []string{"/base-", "/data/", "/log/"} {
		inWorld(t, func(w *world) {
			r := w.follow(3)
			w.must(r.upload(w.archive(r.c)))
			time.Sleep(8 * day)
			var pruning atomic.Bool
			w.intercept(func(_ http.ResponseWriter, request *http.Request) bool {
				if strings.Contains(request.URL.Path, part) && pruning.CompareAndSwap(false, true) {
					if err := r.prune(w.t.Context()); err != nil {
						w.t.Error(err)
					}
				}
				return false
			})
			c, err := inspect(w.command(io.Discard), w.origin(address), nil)
			if err != nil || len(c.Damage) > 0 || len(w.Names("/base-")) != 1 {
				w.t.Errorf("pruned at the first read of %s: %+v, %v", part, c, err)
			}
		})
	}
}

package backup

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestOwnerThatStaysInTheSettingsDoesNotHideItsSuccessor(t *testing.T) {
	inWorld(t, func(w *world) {
		old, successor := originalAndRestored()
		old.owner = old.id
		w.backUp(old)
		w.backUp(successor)
		w.backUp(old) // it is not shut down yet
		time.Sleep(30 * day)
		w.backUp(successor)
		if got, err := w.restore(w.origin(address), latest); err == nil {
			w.t.Fatalf("the restore gives %q, and the successor has %q", got, successor.state())
		}
		w.wantText(&w.said, "once without --owner")
		successor.owner = successor.id
		w.backUp(successor)
		w.wantRestored(successor)
	})
}

func TestRestoreDoesNotWarnOfADeletedCopy(t *testing.T) {
	inWorld(t, func(w *world) {
		production, staging := originalAndRestored()
		w.backUp(production)
		w.backUp(staging)
		for _, name := range w.Names("/restored/") {
			w.Delete(name)
		}
		w.backUp(production)
		if w.wantRestored(production); strings.Contains(w.said.String(), "has no whole copy") {
			w.t.Error(&w.said)
		}
	})
}

// editListings passes each page of a listing through edit.
func (w *world) editListings(edit func(page string) string) {
	w.intercept(func(out http.ResponseWriter, r *http.Request) bool {
		lists := r.URL.Query().Has("prefix")
		if lists {
			page := httptest.NewRecorder()
			w.MemoryS3.ServeHTTP(page, r)
			fmt.Fprint(out, edit(page.Body.String()))
		}
		return lists
	})
}

func TestIntelligentTieringIsRenewedWithoutAnAlarm(t *testing.T) {
	inWorld(t, func(w *world) {
		w.editListings(strings.NewReplacer("STANDARD", "INTELLIGENT_TIERING").Replace)
		c, _ := originalAndRestored()
		r, archive := w.start(c, true), w.archive(c)
		for range 2 {
			w.must(r.upload(archive))
			time.Sleep(81 * day)
			_, err := r.audit(w.t.Context(), true)
			w.must(err)
		}
	})
}

func TestBackupDownloadsItsSampleOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		c, _ := originalAndRestored()
		r, archive := w.start(c, false), w.archive(c)
		w.must(r.upload(archive))
		reads := w.countReads()
		if w.must(r.upload(archive)); reads.Load() != 1 {
			w.t.Errorf("%d pieces were read", reads.Load())
		}
	})
}

func TestCheckOfEachMinuteDoesNotListTheOldLog(t *testing.T) {
	inWorld(t, func(w *world) {
		r := w.follow(200)
		r.reconcile()
		r.log(false)
		var names atomic.Int64
		w.editListings(func(page string) string {
			names.Add(int64(strings.Count(page, "/log/")))
			return page
		})
		if r.reconcile(); names.Load() > 30 {
			w.t.Errorf("%d names were listed for one new object", names.Load())
		}
	})
}

func TestInspectShowsTheKeysOfEachGenerationInABucket(t *testing.T) {
	inWorld(t, func(w *world) {
		c, _ := originalAndRestored()
		w.backUp(c)
		w.backUp(c)
		found, err := inspect(w.command(&w.said), w.origin(address), nil)
		w.must(err)
		var shown strings.Builder
		w.must(found.WriteText(&shown))
		if strings.Count(shown.String(), " has 1 key\n") != 2 {
			w.t.Errorf("inspect shows:\n%s", &shown)
		}
	})
}

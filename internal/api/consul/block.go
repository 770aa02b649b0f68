package consul

// This file has the blocking queries.

import (
	"cmp"
	"net/http"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// cutOffPause is how often a query looks for changes while its node has no leader. The feed wakes
// nobody then.
const cutOffPause = 200 * time.Millisecond

// ask answers a query that may block. It calls read until the client does not have the answer yet,
// or the time is over. Then it sends what read has found last. If read returns nil, it has sent an
// error.
//
// The user must be allowed to run the command permit for as long as the query waits.
func (r *request) ask(permit [][]byte, read func() *answer) {
	deadline := time.Now().Add(cmp.Or(r.wait, defaultWait))
	for waits, asked := r.index != 0, false; ; {
		a := r.share(read)
		if a == nil {
			return
		}
		v, index := a.view, r.indexOfAnswer(a)
		// An index above this node's revision is from another cluster, or the node lags. Only the
		// leader can tell which. Without one, the client is better off with the answer that it has.
		lags := r.mode.Stale && r.index > max(v.revision, index)
		if lags && !asked && r.age < staleAge {
			asked = true
			if r.cfg.Feed().Freshen(r.Client.Context()) == nil {
				continue
			}
			asked, r.age = false, staleAge
		}
		if lags = lags && r.age >= staleAge; !waits || index != r.index && !lags {
			r.setIndex(index)
			r.sendAnswer(a)
			return
		}
		r.Release()
		var ok bool
		if waits, ok = r.await(permit, v, deadline); !ok {
			return
		}
	}
}

func (r *request) sendAnswer(a *answer) {
	if r.leaveOut(a.leftOut); a.stream != nil {
		a.stream(r)
		return
	}
	r.SendShared(a.encoded())
}

// indexOfAnswer is indexOf, once for all clients that have the same index.
func (r *request) indexOfAnswer(a *answer) uint64 {
	known, _ := a.indexes.Load(r.index)
	index, ok := known.(uint64)
	if !ok {
		if index = r.indexOf(a.view, r.index); r.Client.Context().Err() == nil {
			a.indexes.Store(r.index, index)
		}
	}
	return index
}

func (r *request) indexOf(v *view, seen uint64) uint64 {
	return r.known.of(r.Client.Context(), r.cfg.Feed(), v, seen)
}

// await returns when a view may have changed. If again is false, the query must not wait any more.
func (r *request) await(permit [][]byte, v *view, deadline time.Time) (again, ok bool) {
	r.Client.FailFast = true // a stale query must not be held, and any other is held by its next read
	defer func() { r.Client.FailFast = false }()
	admitted, refused := r.Client.Admit(permit)
	for filter, after := v.filter(), v.revision; refused == nil; {
		var hit bool
		after, hit, refused = r.Client.Wait(&admitted, filter, after, deadline)
		if refused != dispatch.CutOff {
			if refused == nil {
				return hit && time.Now().Before(deadline), true
			}
			break
		}
		if left := time.Until(deadline); left <= 0 || !r.sleep(min(left, cutOffPause)) {
			return false, true
		}
		if !r.mode.Stale || r.Client.Removed() { // this node must not look quiet: the next read needs a leader
			return true, true
		}
		refused = nil
	}
	switch {
	case refused.Outcome() == command.OutcomeDenied:
		return false, r.refuse(refused)
	case r.Client.Context().Err() != nil:
		return false, r.fail(http.StatusInternalServerError, "%s", refused.Text())
	}
	return false, true // the node stops, or the client will send no more; it gets the present answer
}

// watchCommand returns the command that permits a user to wait for keys.
func watchCommand(s scope) [][]byte {
	if s.prefix {
		return web.Args("CHANGES", "PREFIX", s.name)
	}
	return web.Args("CHANGES", "KEY", s.name)
}

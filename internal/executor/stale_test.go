package executor

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// fakeFreshness is a node whose data has an age. Freshen makes the data fresh or fails.
type fakeFreshness struct {
	Node
	age     time.Duration
	aging   time.Duration // each call of Age adds this to age
	known   bool
	freshen error
	check   error
	asked   int
}

func (f *fakeFreshness) Age() (time.Duration, bool) {
	f.age += f.aging
	return f.age, f.known
}
func (f *fakeFreshness) NoteStaleRead()    {}
func (f *fakeFreshness) CheckStale() error { return f.check }
func (f *fakeFreshness) Removed() bool     { return false }
func (f *fakeFreshness) Freshen(context.Context) error {
	f.asked++
	if f.freshen == nil {
		f.age, f.known = 0, true
	}
	return f.freshen
}

// TestStaleReadIsNeverOlderThanItMayBe reads the value "old" from a follower's own data. There is
// no leader, so the follower refuses all reads that its own data cannot answer.
func TestStaleReadIsNeverOlderThanItMayBe(t *testing.T) {
	cut := cluster.ErrNotConfirmed
	for name, tc := range map[string]struct {
		fresh  fakeFreshness
		maxAge time.Duration
		want   string
		asked  int
	}{
		"any age, known":          {fakeFreshness{age: time.Hour, known: true, freshen: cut}, -1, `"old"`, 0},
		"any age, not known":      {fakeFreshness{freshen: cut}, -1, `"old"`, 0},
		"young enough":            {fakeFreshness{age: time.Second, known: true, freshen: cut}, 2 * time.Second, `"old"`, 0},
		"too old":                 {fakeFreshness{age: 3 * time.Second, known: true, freshen: cut}, 2 * time.Second, "CLUSTERDOWN", 1},
		"too old, and catches up": {fakeFreshness{age: 3 * time.Second, known: true}, 2 * time.Second, `"old"`, 1},
		"too old when it is read": {fakeFreshness{age: time.Second, aging: 400 * time.Millisecond, known: true, freshen: cut}, 1500 * time.Millisecond, "CLUSTERDOWN", 0},
		"not known":               {fakeFreshness{freshen: cut}, time.Hour, "CLUSTERDOWN", 1},
		"no data":                 {fakeFreshness{known: true, check: errors.New("empty")}, -1, "CLUSTERDOWN", 0},
	} {
		t.Run(name, func(t *testing.T) {
			g := newFakeGroup()
			g.data["k"], g.leads = "old", false
			e := newTestExecutor(g, nil)
			e.node = &tc.fresh
			replies, age, known := e.ExecStale(t.Context(), calls(t, "GET k"), tc.maxAge)
			if script(replies) != tc.want || tc.fresh.asked != tc.asked {
				t.Errorf("got %s, asked %d times; want %s, %d", script(replies), tc.fresh.asked, tc.want, tc.asked)
			}
			if tc.want == `"old"` && (known != tc.fresh.known || age < tc.fresh.age) {
				t.Errorf("it says that the data is %s old (%t), and it is %s (%t)", age, known, tc.fresh.age, tc.fresh.known)
			}
		})
	}
}

// learning has an old list of users until it asks the leader.
type learning struct{ users, later *acl.Users }

func (l *learning) Users() *acl.Users { return l.users }
func (l *learning) Known() bool       { return false } // the node has just started
func (l *learning) UsersKnown(context.Context) bool {
	l.users = l.later
	return true
}

// The dispatcher checks the read again by the users that the node has learned.
func TestStaleReadBringsTheUsersUpToDateBeforeItAsksTheLeader(t *testing.T) {
	g := newFakeGroup()
	g.data["k"] = "v"
	e, later := newTestExecutor(g, nil), acl.New("secret")
	e.node, e.accounts = &fakeFreshness{check: errors.New("empty")}, &learning{acl.New(""), later}
	if replies, _, _ := e.ExecStale(t.Context(), calls(t, "GET k"), -1); script(replies) != `"v"` || e.accounts.Users() != later {
		t.Errorf("got %s, by the users %s", script(replies), e.accounts.Users().Text())
	}
}

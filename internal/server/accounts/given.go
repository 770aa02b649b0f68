package accounts

// A node's settings may give the user "default" a password, and ACL SETUSER may change it. The last
// change wins: a node remembers the password of its last start, and stores another one when it gets
// it. A node that remembers nothing cannot know whether its settings are newer than the cluster's
// password, which may have replaced a leaked one. So it only sets a password where there is none.
//
// One edit reaches several nodes, and each meets it at its own next start. So the cluster notes the
// last edit that is in effect, and no node repeats that one.

import (
	"bytes"
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// givenFile is in the data directory. It has the user "default" as the settings last described it,
// in the format of package acl. resetLine comes first if they asked for a reset.
const (
	givenFile = "default-user"
	resetLine = "reset\n"
)

// Given is the password in a node's settings.
type Given struct {
	*Accounts
	fs  vfs.FS
	dir string

	reset      bool // the settings ask to replace the whole user, because all passwords are lost
	remembered bool // the node knows what an earlier start was given
	edited     bool // and that was another password
	resetDue   bool // the last start has not done this reset
	stale      bool // givenFile describes other settings
}

// Given compares the node's password with that of its last start. Call it before the first client
// comes, and then call Store. If the password may have to be stored, logins wait for that.
func (a *Accounts) Given(fs vfs.FS, dir string, reset bool) *Given {
	text, _ := vfs.ReadFile(fs, filepath.Join(dir, givenFile)) // a node can do without it
	text, hasReset := bytes.CutPrefix(text, []byte(resetLine))
	last, _ := acl.Parse(text)
	g := &Given{Accounts: a, fs: fs, dir: dir, reset: reset, remembered: last != nil, stale: last == nil}
	if a.password != "" {
		g.edited = g.remembered && !onlyPassword(last.Find(acl.Default), a.password)
		g.resetDue = reset && (g.edited || !hasReset)
		g.stale = g.stale || g.edited || reset != hasReset
		a.storing.Store(g.stale)
	}
	return g
}

// onlyPassword reports whether a user accepts this password, and no other.
func onlyPassword(user *acl.User, password string) bool {
	return !user.NoPassword() && !strings.Contains(user.Secrets(), " ") && user.Accepts(password)
}

// Store gives the cluster the password if that is due. It tries until ctx ends. Settings without a
// password never take one away.
func (g *Given) Store(ctx context.Context) {
	if g.password == "" {
		g.remember()
		return
	}
	for g.awaitLeadersUsers(ctx) {
		changed, err := g.replace(ctx, g.edit)
		if err == nil {
			g.remember()
		}
		g.storing.Store(false) // also after an error, which may last, as on full disks
		if err != nil {
			g.log.Debug("the password from the settings is not stored yet", "error", err)
			wait.For(ctx, time.Second)
			continue
		}
		if changed {
			g.log.Info("the user default has the password from this node's settings")
		}
		g.UsersKnown(ctx) // so that the node can tell of an outdated password before any client comes
		return
	}
}

// awaitLeadersUsers returns false if ctx ends before this node has the leader's users.
func (g *Given) awaitLeadersUsers(ctx context.Context) bool {
	for !g.node.Removed() {
		attempt, cancel := context.WithTimeout(ctx, executor.LeaderWait+g.slack())
		same := g.sameAsLeader(attempt)
		cancel()
		if same {
			return true
		}
		if !wait.For(ctx, learnPause) {
			break
		}
	}
	return false
}

func (g *Given) edit(old stored) (stored, error) {
	switch {
	case !old.found:
		return stored{text: g.initial.Text()}, nil
	case g.resetDue:
		return g.withInitialUser(old.text), nil
	case g.remembered && !g.edited:
		return old, nil
	}
	users, err := acl.Parse(old.text)
	if err != nil {
		return old, nil //nolint:nilerr // load reports it, and only a reset helps
	}
	user := users.Find(acl.Default)
	newEdit := g.edited && !users.WasGiven(g.password)
	if user.NoPassword() || newEdit && !onlyPassword(user, g.password) {
		if users, err = users.Set(acl.Default, []string{"resetpass", ">" + g.password}); err != nil {
			return old, err
		}
	} else if !newEdit {
		return old, nil
	}
	if newEdit {
		users = users.WithGiven(g.password)
	}
	return stored{text: users.Text()}, nil
}

// withInitialUser returns the users with the initial user "default". The lines of the other users
// stay as they are, even if this version cannot read them.
func (g *Given) withInitialUser(text []byte) stored {
	next := stored{text: slices.Clone(g.initial.WithGiven(g.password).Text())}
	if users, _ := acl.Parse(text); users == nil { // the first release let clients write this key
		next.rescued = append([]byte{}, text...)
		return next
	}
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSuffix(line, []byte("\n")); string(bytes.Split(line, []byte(" "))[1]) != acl.Default {
			next.text = append(append(next.text, line...), '\n')
		}
	}
	return next
}

// NoteEdit tells the cluster that the node's file has been changed to a password which is in effect
// already. Otherwise the next start would repeat that edit, and could undo a later change.
func (g *Given) NoteEdit(ctx context.Context, password string) error {
	_, err := g.replace(ctx, func(old stored) (stored, error) {
		users, err := acl.Parse(old.text)
		if err != nil || !onlyPassword(users.Find(acl.Default), password) || users.WasGiven(password) {
			return old, err
		}
		return stored{text: users.WithGiven(password).Text()}, nil
	})
	return err
}

// remember brings givenFile up to date.
func (g *Given) remember() {
	if !g.stale {
		return
	}
	text := g.initial.Text()
	if g.reset {
		text = append([]byte(resetLine), text...)
	}
	if err := vfs.WriteFileAtomic(g.fs, g.dir, givenFile, text); err != nil {
		g.log.Warn("cannot note which password the settings have", "error", err)
	}
}

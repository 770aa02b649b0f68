package redismove

// This file adds the members of a backup's collection to the key that the cluster has by now.
// Clients may use the key meanwhile. A merge only adds, and skips what the key has, so it can be
// repeated. It cannot know what a worker has taken since: such a job is added again, and never
// lost.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// merge notes the key as merged, or as kept if it has no members or another type.
func (r *restorer) merge(ctx context.Context, k *key) error {
	kind, err := r.to.one(ctx, "TYPE", k.stored)
	switch {
	case err != nil:
		return err
	case kind != k.kind && kind != "none": // a worker may just have emptied it
		r.note(k, actionKept, "it is a "+text(kind)+" in the cluster")
		return nil
	case k.kind == "string":
		r.note(k, actionKept, "it exists in the cluster, and strings cannot be merged")
		return nil
	}
	m := &merger{restorer: r, key: k}
	if k.kind == "list" || k.kind == "stream" {
		err = m.countLive(ctx)
	}
	if err == nil && k.kind == "stream" {
		m.stream, err = readStream(ctx, r.from, k.name)
	}
	if err == nil {
		err = r.eachPage(ctx, newPager(k), func(page []member) error { return m.add(ctx, page) })
	}
	if err == nil && !r.DryRun {
		err = m.addGroups(ctx)
	}
	if err == nil {
		r.note(k, actionMerged, fmt.Sprintf("%s of the backup, besides %d that it had", cli.Counted(m.added, "member"), m.present))
	}
	return err
}

// merger is the merge of one key.
type merger struct {
	*restorer
	key            *key
	live           map[[sha256.Size]byte]int // of a list or a stream: how often the cluster has each content
	stream         streamState               // in the backup
	added, present int64
}

// contentOf returns the hash of a list's element, or of a stream's entry without its id.
func (m *merger) contentOf(one member) [sha256.Size]byte {
	if m.key.kind == "stream" {
		one = one[1:]
	}
	return sha256.Sum256(fmt.Appendf(nil, "%q", one))
}

// countLive reads the cluster's key. Pushes and pops move a list's elements between pages, so one
// may be missed, and is then added again.
func (m *merger) countLive(ctx context.Context) error {
	m.live = map[[sha256.Size]byte]int{}
	for pages := newPager(m.key); !pages.done; {
		answer, err := m.to.one(ctx, pages.next(m.key.stored)...)
		if err != nil {
			return err
		}
		for _, one := range pages.take(answer) {
			m.live[m.contentOf(one)]++
		}
	}
	return nil
}

// add writes those members of a page that the cluster's key lacks.
func (m *merger) add(ctx context.Context, page []member) error {
	page, err := m.lacking(ctx, page)
	m.added += int64(len(page))
	if err != nil || len(page) == 0 || m.DryRun {
		return err
	}
	var commands []command
	switch add := addCommand(m.key.kind, m.key.stored, page); m.key.kind {
	case "hash":
		return m.addFields(ctx, page)
	case "zset":
		commands = append(commands, slices.Insert(add, 2, any("NX")))
	case "stream": // the old ids are below the new ones, where no entry can be added
		for _, entry := range page {
			commands = append(commands, entryCommand(m.key.stored, append(member{"*"}, entry[1:]...)))
		}
		_, err = server(m.together).all(ctx, commands...) // an entry that was refused alone would come too late
		return err
	default:
		commands = append(commands, add)
	}
	_, err = m.to.all(ctx, commands...)
	return err
}

// addFieldsScript gets a name, a value, a time and its command for each field; -1 means no time.
const addFieldsScript = `for i = 1, #ARGV, 4 do
  if redis.call('HSETNX', KEYS[1], ARGV[i], ARGV[i+1]) == 1 and ARGV[i+2] ~= '-1' then
    redis.call(ARGV[i+3], KEYS[1], ARGV[i+2], 'FIELDS', 1, ARGV[i])
  end
end`

// addFields adds fields together with their expiry times, because the next merge skips a field that
// exists. A field that a client has just set gets neither.
func (m *merger) addFields(ctx context.Context, page []member) error {
	times, err := m.fieldTimes(ctx, m.key, page)
	if err != nil {
		return err
	}
	expiries, err := m.fieldExpiries(ctx, m.key, page, times)
	if err != nil {
		return err
	}
	script := command{"EVAL", addFieldsScript, 1, m.key.stored}
	var adds, expires []command
	for i, field := range page {
		e := expiries[i]
		if e.millis == fieldGone {
			continue
		}
		if e.millis != fieldLasts {
			expires = append(expires, command{e.verb, m.key.stored, e.millis, "NX", "FIELDS", 1, field[0]})
		}
		script, adds = append(script, field[0], field[1], e.millis, e.verb), append(adds, command{"HSETNX", m.key.stored, field[0], field[1]})
	}
	if len(expires) == 0 {
		_, err = m.to.all(ctx, adds...)
		return err
	}
	_, err = m.to.one(ctx, script...)
	if refusedWith(err, "NOPERM") {
		// The user may run no scripts. A transaction gives a time even to a field that a client has
		// just set.
		_, err = server(m.together).all(ctx, append(adds, expires...)...)
	}
	return err
}

func refusedWith(err error, code string) bool {
	refusal, ok := errors.AsType[*client.ServerError](err)
	return ok && refusal.Code() == code
}

// lacking returns the members of a page that are to be added, and counts those that are present.
func (m *merger) lacking(ctx context.Context, page []member) (lacking []member, err error) {
	var answer any
	if m.live == nil {
		if answer, err = m.to.one(ctx, withNames(command{types[m.key.kind].lookUp, m.key.stored}, page)...); err != nil {
			return nil, err
		}
	}
	for i, one := range page {
		present := at(answer, i) != nil && (m.key.kind != "set" || number(at(answer, i)) == 1)
		if m.key.kind == "stream" && m.acknowledged(one[0]) {
			continue
		}
		if m.live != nil {
			if content := m.contentOf(one); m.live[content] > 0 {
				m.live[content]--
				present = true
			}
		}
		if present {
			m.present++
		} else {
			lacking = append(lacking, one)
		}
	}
	return lacking, nil
}

// acknowledged reports whether the backup's stream has groups, and all of them are done with an
// entry.
func (m *merger) acknowledged(id string) bool {
	return len(m.stream.groups) > 0 && !slices.ContainsFunc(m.stream.groups, func(g group) bool {
		_, isPending := slices.BinarySearchFunc(g.pending, id, func(p pending, id string) int { return compareIDs(p.id, id) })
		return isPending || compareIDs(id, g.last) > 0
	})
}

// addGroups creates the groups that the cluster's stream lacks. They read it from its beginning.
func (m *merger) addGroups(ctx context.Context) error {
	for _, g := range m.stream.groups {
		_, err := m.to.one(ctx, "XGROUP", "CREATE", m.key.stored, g.name, "0", "MKSTREAM")
		if err != nil && !refusedWith(err, "BUSYGROUP") {
			return err
		}
	}
	return nil
}

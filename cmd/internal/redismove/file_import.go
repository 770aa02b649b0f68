package redismove

// This file imports the keys of an RDB file. As from a server, a small key moves in one command,
// and any other grows in a draft.

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

// ImportFile copies the keys and the libraries of a file into the cluster.
func ImportFile(cmd *cobra.Command, file *File, target Target) error {
	j, err := beginFile(cmd, file, target, Summary{did: "imported"})
	if err != nil {
		return err
	}
	err = j.eachLibrary(j.importLibrary)
	if err == nil {
		err = j.eachBatch(j.importBatch)
	}
	return j.end(err, func() cli.Result { return fileSummary(j.sum) })
}

func (j *fileJob) importBatch(ctx context.Context, p *pair, keys []fileKey) error {
	var sent, rest []fileKey
	var commands []command
	for _, k := range keys {
		c, err := k.writeCommand()
		switch {
		case err != nil:
			return err
		case c == nil:
			rest = append(rest, k)
		default:
			sent, commands = append(sent, k), append(commands, c)
		}
	}
	var answers []client.Result
	err := repeated(ctx, func() (err error) {
		answers, err = p.apart(ctx, commands...)
		return err
	})
	for i := 0; i < len(sent) && err == nil; i++ {
		if answers[i].Err != nil && sent[i].kind != "string" { // the user may lack only RESTORE
			rest = append(rest, sent[i])
		} else {
			err = p.conclude(sent[i].key, answers[i].Err)
		}
	}
	for i := 0; i < len(rest) && err == nil; i++ {
		err = p.conclude(rest[i].key, j.copyPages(ctx, p, rest[i]))
	}
	return err
}

// writeCommand returns the one command that writes the key, or nil if there is none.
func (k fileKey) writeCommand() (c command, err error) {
	if k.kind == "string" {
		err = k.value.Each(func(m rdb.Member) error {
			c = command{"SET", k.stored, m.Name}
			return nil
		})
		if k.value.ExpireAt != 0 {
			c = append(c, "PXAT", k.value.ExpireAt)
		}
		return c, err
	}
	if k.value.Size > maxDumpBytes {
		return nil, nil
	}
	payload, err := k.value.Payload()
	if payload == nil {
		return nil, err
	}
	return command{"RESTORE", k.stored, k.value.ExpireAt, payload, "REPLACE", "ABSTTL"}, err
}

// copyPages copies a collection with the ordinary commands of its type.
func (j *fileJob) copyPages(ctx context.Context, p *pair, k fileKey) error {
	d := &draft{to: p.together, name: k.stored + draftInfix + rand.Text()}
	err := repeated(ctx, func() error {
		if d.begun {
			if _, err := p.to.one(ctx, "DEL", d.name); err != nil {
				return err
			}
			d.begun = false
		}
		if err := j.fill(ctx, k, d); err != nil {
			return err
		}
		return d.publish(ctx, k.key, false)
	})
	if isProblem(err) && j.goneWithin(k.value, clockNoise) {
		err = errGone
	}
	if isProblem(err) || errors.Is(err, errGone) {
		_, _ = p.to.one(ctx, "DEL", d.name) // otherwise it expires
	}
	return err
}

func (j *fileJob) fill(ctx context.Context, k fileKey, d *draft) error {
	if k.kind == "stream" {
		return j.fillStream(ctx, k, d)
	}
	return j.eachPage(k, func(page filePage) error {
		commands := []command{addCommand(k.kind, d.name, page.members)}
		for i, expireAt := range page.times {
			if expireAt != 0 {
				commands = append(commands, command{"HPEXPIREAT", d.name, expireAt, "FIELDS", 1, page.members[i][0]})
			}
		}
		return d.write(ctx, commands...)
	})
}

// fillStream writes the groups first, so that each entry can be claimed as soon as it is added.
func (j *fileJob) fillStream(ctx context.Context, k fileKey, d *draft) error {
	state := k.value.Stream
	commands := []command{{"XADD", d.name, "MAXLEN", 0, "0-1", "", ""}, {"XSETID", d.name, "0-0"}}
	for _, g := range state.Groups {
		commands = append(commands, groupOf(g).commands(d.name)...)
	}
	if err := d.write(ctx, commands...); err != nil {
		return err
	}
	added := false // an entry that is no stand-in
	err := j.eachStreamPage(k, func(page []fileEntry) error {
		var commands []command
		for _, e := range page {
			commands = append(commands, e.commands(d.name, state, added)...)
			added = added || !e.removed()
		}
		return d.write(ctx, commands...)
	})
	if err != nil {
		return err
	}
	return d.write(ctx, command{"XSETID", d.name, idText(state.Last), "ENTRIESADDED", max(state.Added, k.value.Len), "MAXDELETEDID", idText(state.MaxDeleted)})
}

// commands returns what adds the entry to a stream, and makes it pending. XCLAIM takes only entries
// that exist, so a removed one has a stand-in meanwhile. XDEL leaves a trace that XSETID cannot set
// back to 0-0, so XTRIM removes the stand-ins before the first entry.
func (e fileEntry) commands(stream string, state *rdb.Stream, afterEntries bool) []command {
	add := command{"XADD", stream}
	for _, word := range e.member {
		add = append(add, word)
	}
	if e.removed() {
		add = append(add, "", "")
	}
	commands := []command{add}
	for _, delivery := range e.deliveries {
		g := &state.Groups[delivery.Group]
		commands = append(commands, command{"XCLAIM", stream, g.Name, ownerOf(g, delivery), 0, e.member[0],
			"FORCE", "JUSTID", "TIME", delivery.Time, "RETRYCOUNT", delivery.Count})
	}
	switch {
	case !e.removed():
		return commands
	case afterEntries:
		return append(commands, command{"XDEL", stream, e.member[0]})
	}
	return append(commands, command{"XTRIM", stream, "MAXLEN", 0})
}

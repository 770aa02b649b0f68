package redismove

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

const (
	// maxDumpBytes limits the keys that move in one piece, by the memory that they take in Redis.
	// Neither side serves anybody else while it builds or stores a payload.
	maxDumpBytes = 1 << 20
	// abandonedAfter is how long a temporary key outlives an import that was interrupted.
	abandonedAfter = time.Hour
	// draftInfix stands between the name of a key and a random text in the name of that temporary
	// key.
	draftInfix = ":raftcask-import:"
)

// Import copies the keys and the libraries of a source into the cluster. Unless replace is set,
// those that the cluster has stay, and are a problem if they differ.
func Import(cmd *cobra.Command, from Source, target Target, replace bool) error {
	target.Keep = !replace
	j, err := from.begin(cmd, target, Summary{did: "imported"})
	if err != nil {
		return err
	}
	err = j.advise(cmd.Context())
	if err == nil {
		err = j.eachLibrary(cmd.Context(), func(ctx context.Context, to server, name, code string) error {
			return j.importLibrary(ctx, to, name, code, replace)
		})
	}
	var copied copiedKeys
	defer copied.close()
	if err == nil {
		err = j.reader.eachBatch(func(ctx context.Context, p *pair, keys []*key) error {
			err := p.lookBeforeReplacing(ctx, keys)
			if err == nil && j.source != nil {
				err = copied.add(p.number, keys)
			}
			if err != nil {
				return err
			}
			return importBatch(ctx, p, keys)
		})
	}
	if err == nil && j.source != nil {
		err = j.checkCopy()
	}
	if err == nil && j.source != nil {
		err = j.checkDeleted(cmd.Context(), &copied)
	}
	return j.end(err, func() cli.Result { return j.sum })
}

func importBatch(ctx context.Context, p *pair, keys []*key) (err error) {
	var rest, existing []*key
	if p.target.Keep {
		if keys, existing, err = p.splitExisting(ctx, keys); err != nil {
			return err
		}
	}
	if err := repeated(ctx, func() (err error) { rest, err = p.restore(ctx, keys); return err }); err != nil {
		return err
	}
	p.done.Add(int64(len(keys) - len(rest)))
	for _, k := range rest {
		outcome := p.copyPages(ctx, k)
		if errors.Is(outcome, ErrExists) {
			existing = append(existing, k)
		} else if err := p.conclude(k, outcome); err != nil {
			return err
		}
	}
	return p.concludeExisting(ctx, existing)
}

// restore copies the keys that one command can write, and returns the others.
func (p *pair) restore(ctx context.Context, keys []*key) (rest []*key, err error) {
	var small, sent []*key
	var reads, writes []command
	for _, k := range keys {
		switch {
		case k.bytes > maxDumpBytes || k.involvesAttributes():
			rest = append(rest, k)
		case k.kind == "string":
			small, reads = append(small, k), append(reads, command{"GET", k.name})
		default:
			small, reads = append(small, k), append(reads, command{"DUMP", k.name})
		}
	}
	values, err := p.from(ctx, reads...)
	if err != nil {
		return nil, err
	}
	sameTime := sync.OnceValue(func() bool { return p.clocksAgree(ctx) })
	for i, k := range small {
		value, found := values[i].Value.(string) // after a refusal, the key is copied in pages
		inPages := !found || k.isDueWithin(0) || len(value) > batchBytes
		if k.kind != "string" {
			k.form = formOf(value)
			inPages = inPages || value == ""
		}
		if !inPages && k.kind == "hash" && k.isNewForm() {
			inPages = !sameTime() // the first call asks both servers
		}
		if inPages {
			rest = append(rest, k)
		} else {
			sent, writes = append(sent, k), append(writes, p.writeCommand(k, value))
		}
	}
	answers, err := p.apart(ctx, writes...)
	for i, a := range answers {
		if a.Err != nil || a.Value == nil { // SET NX has found the key
			rest = append(rest, sent[i])
		}
	}
	return rest, err
}

// writeCommand returns the command that writes a string's value, or a collection's payload.
func (p *pair) writeCommand(k *key, value string) command {
	if k.kind != "string" {
		restore := command{"RESTORE", k.stored, k.ttl(), value}
		if k.expireAt != 0 {
			restore = command{"RESTORE", k.stored, k.expireAt, value, "ABSTTL"}
		}
		if !p.target.Keep {
			restore = append(restore, "REPLACE")
		}
		return restore
	}
	set := command{"SET", k.stored, value}
	if k.expireAt != 0 {
		set = append(set, "PXAT", k.expireAt)
	} else if !k.expires.IsZero() {
		set = append(set, "PX", k.ttl())
	}
	if p.target.Keep {
		set = append(set, "NX")
	}
	return set
}

// copyPages copies a key with the ordinary commands of its type.
func (p *pair) copyPages(ctx context.Context, k *key) error {
	d := p.newDraft(k)
	try := func() error { return p.copyThrough(ctx, k, d) }
	err := repeated(ctx, try)
	if isProblem(err) && p.fieldsMayExpire(k) { // the draft ends if all fields in it expire early
		err = repeated(ctx, try)
	}
	return err
}

// copyThrough makes one try. It first deletes what an earlier one has left in the draft.
func (p *pair) copyThrough(ctx context.Context, k *key, d *draft) (err error) {
	if k.kind == "string" {
		return p.copyString(ctx, k)
	}
	if err := p.checkForm(ctx, k); err != nil {
		return err
	}
	if d.begun {
		if _, err := p.to.one(ctx, "DEL", d.name); err != nil {
			return err
		}
		d.begun = false
	}
	if k.kind == "stream" {
		err = p.copyStream(ctx, k, d)
	} else {
		err = p.eachPage(ctx, newPager(k), func(page []member) error {
			times, err := p.fieldTimes(ctx, k, page)
			if err != nil {
				return err
			}
			commands, err := p.pageCommands(ctx, k, d.name, page, times)
			if err != nil {
				return err
			}
			return d.write(ctx, commands...)
		})
	}
	if err == nil {
		err = p.readExpiry(ctx, k)
	}
	if err == nil {
		err = d.publish(ctx, k, p.target.Keep)
	}
	if isProblem(err) && p.hasEnded(ctx, k) {
		err = errGone
	}
	if err != nil && d.begun && (isProblem(err) || errors.Is(err, errGone) || errors.Is(err, ErrExists)) {
		_, _ = p.to.one(ctx, "DEL", d.name) // otherwise it expires
	}
	return err
}

// readString returns the value of a key, and brings its expiry up to date.
func (p *pair) readString(ctx context.Context, k *key) (string, error) {
	value, err := p.from.one(ctx, "GET", k.name)
	switch {
	case err != nil:
		return "", err
	case value == nil:
		return "", errGone
	}
	return text(value), p.readExpiry(ctx, k)
}

func (p *pair) copyString(ctx context.Context, k *key) error {
	if k.involvesAttributes() {
		return p.copyWithAttributes(ctx, k)
	}
	value, err := p.readString(ctx, k)
	if err != nil {
		return err
	}
	answer, err := p.to.one(ctx, p.writeCommand(k, value)...)
	if MayFitAsBitmap(len(value), err) {
		return p.copyBitmap(ctx, k, value)
	}
	if err == nil && answer == nil {
		return ErrExists
	}
	return err
}

// eachPage passes the members of a key to visit, from a position on, in pages that are not empty.
func (p *pair) eachPage(ctx context.Context, pages *pager, visit func([]member) error) error {
	k := pages.key
	for !pages.done {
		answer, err := p.from.one(ctx, pages.next(k.name)...)
		if err != nil {
			return err
		}
		for rest := pages.take(answer); len(rest) > 0; { // Redis may give far more than it was asked for
			n, bytes := 1, rest[0].bytes()
			for ; n < min(len(rest), maxPageMembers) && bytes+rest[n].bytes() <= pageBytes; n++ {
				bytes += rest[n].bytes()
			}
			if err := visit(rest[:n]); err != nil {
				return err
			}
			p.members.Add(int64(n))
			rest = rest[n:]
		}
	}
	// A key that goes away ends its pages early, and a part must not pass for the whole.
	kind, err := p.from.one(ctx, "TYPE", k.name)
	switch {
	case err != nil || kind == k.kind:
		return err
	case kind == "none":
		return errGone
	}
	return errChanged
}

const errChanged = problem("it has changed in the source meanwhile")

// formOf returns the first byte of a payload, which is the type of its value in an RDB file.
func formOf(payload string) string { return strings.Clone(payload[:min(len(payload), 1)]) }

// isNewForm reports whether Redis 7.2 lacks the form of a key. All later forms of lists, hashes and
// sets that we know are for members that expire.
func (k *key) isNewForm() bool {
	const lastKnown = 21
	return k.form != "" && k.form[0] > lastKnown
}

// checkForm refuses a collection that may have more than its pages show, as a set of Valkey has
// whose members expire. fieldTimes looks at hashes.
func (p *pair) checkForm(ctx context.Context, k *key) error {
	if k.kind == "hash" || k.kind == "stream" {
		return nil
	}
	if k.form == "" && k.kind == "set" && p.volatileKeys > 0 {
		payload, err := p.from.one(ctx, "DUMP", k.name)
		if err != nil {
			return fmt.Errorf("find out whether its members expire: %w", err)
		}
		k.form = formOf(text(payload))
	}
	if k.isNewForm() {
		return problem("it has a form that raftcask does not know, perhaps with members that expire")
	}
	return nil
}

func addCommand(kind, name string, page []member) command {
	c := command{types[kind].add, name}
	for _, m := range page {
		switch kind {
		case "hash":
			c = append(c, m[0], m[1])
		case "zset":
			c = append(c, m[1], m[0])
		default:
			c = append(c, m[0])
		}
	}
	return c
}

// draft is the temporary key in which a collection grows.
type draft struct {
	to    server
	name  string
	begun bool
}

func (p *pair) newDraft(k *key) *draft {
	return &draft{to: p.together, name: k.draftStem() + draftInfix + rand.Text()}
}

// draftStem returns as much of the key's name as leaves room for the rest of a draft's name.
func (k *key) draftStem() string { return k.stored[:min(len(k.stored), longKeyBytes)] }

// draftEnd matches what newDraft appends to a stem. A user's key may contain the infix too.
var draftEnd = regexp.MustCompile(draftInfix + `[A-Z2-7]{26}$`)

// stemOfDraft reports whether newDraft has made a name, and from which stem.
func stemOfDraft(name string) (stem string, isDraft bool) {
	end := draftEnd.FindString(name)
	return strings.TrimSuffix(name, end), end != ""
}

// write runs commands on the draft, and puts off its expiry.
func (d *draft) write(ctx context.Context, commands ...command) error {
	renew := command{"PEXPIRE", d.name, abandonedAfter.Milliseconds()}
	for part := range slices.Chunk(commands, maxPageMembers) {
		existed := d.begun
		d.begun = true
		answers, err := d.to.all(ctx, slices.Concat([]command{renew}, part, []command{renew})...)
		if err != nil {
			return err
		}
		if existed && number(answers[0]) == 0 {
			return problem("its temporary key in the cluster has expired, or somebody has deleted it")
		}
	}
	return nil
}

// publish gives the draft the expiry and the name of the key. With keep, it replaces no key.
func (d *draft) publish(ctx context.Context, k *key, keep bool) error {
	if !d.begun { // the source has shown no member, although it has the key
		return errChanged
	}
	_, err := d.to.one(ctx, k.expireCommand(d.name)...) // not in one pipeline: if this fails, the draft must keep its name
	if err != nil {
		return err
	}
	rename := "RENAME"
	if keep {
		rename = "RENAMENX"
	}
	answer, err := d.to.one(ctx, rename, d.name, k.stored)
	if answer == int64(0) {
		return ErrExists
	}
	return err
}

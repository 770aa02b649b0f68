package redismove

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// This file copies keys from a backup, which answers Redis's commands as a server would. merge.go
// adds to keys that the cluster has, and backup_result.go says what became of each key.

// Selection names keys of a backup, and says how they come back.
type Selection struct {
	// Ask evaluates a read on one database of the backup.
	Ask func(db int, args []any) client.Result
	// AskThen is Ask at the moment of the backup, before anything in it expired.
	AskThen func(db int, args []any) client.Result
	// Keys and Prefixes select the keys in each database of Routes.
	Keys, Prefixes []string
	Routes         []Route
	// All means that the user has not named the databases, so those without keys need no warning.
	All bool
	// Merge adds the members of a collection to the key that the cluster has. It needs Target.Keep.
	Merge  bool
	DryRun bool // nothing is written
}

// Route says into which database of the cluster a database of the backup goes.
type Route struct{ From, To int }

// errExists means that a key is in the cluster, and Target.Keep protects it.
var errExists = errors.New("the key exists")

// FromBackup copies the selected keys into the cluster. It ignores the target's own database.
func FromBackup(cmd *cobra.Command, from Selection, target Target) error {
	connection := *target.Connection
	connection.Database, target.Connection = 0, &connection
	j := &job{cmd: cmd, target: target, began: time.Now()}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return "finished " + cli.Counted(j.done.Load(), "key") })
	result := &Returned{DryRun: from.DryRun, Databases: []ReturnedDatabase{}, Listed: []ReturnedKey{}}
	var err error
	found, matched := map[string]bool{}, map[string]bool{}
	for i := 0; i < len(from.Routes) && err == nil; i++ {
		r := &restorer{Selection: from, route: from.Routes[i], result: result}
		err = j.inTarget(r.route.To, func(p *pair) error { return r.run(cmd.Context(), p, found, matched) })
	}
	for _, name := range from.Keys {
		switch {
		case err != nil || found[name]:
		case from.hadKey(name):
			j.shown.Say("warning: key %q has expired since the backup, and is left out", name)
		default:
			j.problems.Add(1)
			j.shown.Say("key %q: the backup does not have it in %s at that moment", name, from.sources())
		}
	}
	if err == nil && len(result.Databases) > 0 {
		from.warnOfUnmatched(j, result, matched)
	}
	allExpired := err == nil && len(result.Databases) == 0 && from.hadAny(cmd.Context())
	if allExpired {
		j.shown.Say("warning: all selected keys have expired since the backup")
	}
	j.shown.Stop()
	result.Problems = j.problems.Load()
	if printErr := target.Print(cmd.OutOrStdout(), result); printErr != nil {
		return printErr
	}
	switch {
	case err != nil:
		return fmt.Errorf("restore stopped before the end; run it again: %w", err)
	case result.Problems > 0:
		return cli.ErrReported
	case len(result.Databases) == 0 && !allExpired:
		return fmt.Errorf("the backup has no such keys in %s at that moment; \"raftcask inspect\" shows its databases", from.sources())
	}
	return nil
}

// hadKey reports whether a key existed at the moment of the backup.
func (s *Selection) hadKey(name string) bool {
	return slices.ContainsFunc(s.Routes, func(route Route) bool {
		return number(s.AskThen(route.From, []any{"EXISTS", name}).Value) > 0
	})
}

// hadAny reports whether any selected key existed at the moment of the backup.
func (s *Selection) hadAny(ctx context.Context) bool {
	for _, route := range s.Routes {
		for _, prefix := range s.Prefixes {
			err := backupServer(s.AskThen, route.From).scan(ctx, literal.Replace(prefix)+"*", func([]string) error { return errExists })
			if errors.Is(err, errExists) {
				return true
			}
		}
	}
	return slices.ContainsFunc(s.Keys, s.hadKey)
}

// warnOfUnmatched names the prefixes and databases that have selected nothing, while others have.
func (s *Selection) warnOfUnmatched(j *job, result *Returned, matched map[string]bool) {
	for _, prefix := range s.Prefixes {
		if prefix != "" && !matched[prefix] {
			j.shown.Say("warning: the backup has no key with the prefix %q in %s at that moment", prefix, s.sources())
		}
	}
	for _, route := range s.Routes {
		if !s.All && !slices.ContainsFunc(result.Databases, func(db ReturnedDatabase) bool { return db.From == route.From }) {
			j.shown.Say("warning: the backup has no such keys in database %d at that moment", route.From)
		}
	}
}

func (s *Selection) sources() string {
	if len(s.Routes) == 1 {
		return fmt.Sprint("database ", s.Routes[0].From)
	}
	return "these databases"
}

// restorer brings the keys of one database back. It works on one key or batch at a time.
type restorer struct {
	Selection
	*pair
	route  Route
	result *Returned
	// drafted has the draftStem of each collection that is copied through a draft, if at all.
	drafted map[string]bool
}

// run notes in found which of the keys that were named the database has, and in matched which
// prefixes.
func (r *restorer) run(ctx context.Context, p *pair, found, matched map[string]bool) (err error) {
	r.pair = p
	r.number, r.from = r.route.From, backupServer(r.Ask, r.route.From)
	r.drafted = map[string]bool{}
	seen, before := map[string]bool{}, r.result.Keys
	defer func() {
		if len(seen) > 0 {
			r.result.Databases = append(r.result.Databases, ReturnedDatabase{r.route.From, r.route.To, r.result.Keys - before})
		}
	}()
	// Queues come last. A running worker takes a job at once, and RQ and BullMQ drop a job whose
	// hash is missing.
	var queues []*key
	work := func(names []string) error {
		var fresh []string
		for _, name := range names {
			if !seen[name] && !r.isGone(name) {
				seen[name], fresh = true, append(fresh, name)
			}
		}
		keys, err := r.describe(ctx, fresh)
		if err != nil {
			return err
		}
		var others []*key
		for _, k := range keys {
			if k.kind != "string" && k.bytes > maxDumpBytes {
				r.drafted[k.draftStem()] = true
			}
			if k.kind == "list" || k.kind == "zset" || k.kind == "stream" {
				queues = append(queues, k)
			} else {
				others = append(others, k)
			}
		}
		return r.bringBack(ctx, others)
	}
	for _, name := range r.Keys {
		if err == nil && !r.isGone(name) {
			found[name], err = true, work([]string{name})
		}
	}
	for _, prefix := range r.Prefixes {
		if err == nil {
			err = r.from.scan(ctx, literal.Replace(prefix)+"*", func(names []string) error {
				matched[prefix] = matched[prefix] || len(names) > 0
				return work(names)
			})
		}
	}
	for page := range slices.Chunk(queues, scanCount) {
		if err == nil {
			err = r.bringBack(ctx, page)
		}
	}
	if err != nil {
		return err
	}
	return r.removeDrafts(ctx)
}

// backupServer answers from one database of the backup.
func backupServer(ask func(db int, args []any) client.Result, db int) server {
	return func(_ context.Context, commands ...command) ([]client.Result, error) {
		answers := make([]client.Result, len(commands))
		for i, args := range commands {
			answers[i] = ask(db, args)
			if answers[i].Err != nil {
				answers[i].Err = problem("the backup refuses " + text(args[0]) + ": " + answers[i].Err.Error())
			}
		}
		return answers, nil
	}
}

// isGone reports whether the backup lacks a key by now. A hash whose fields have all expired still
// has its name there: only a running cluster removes it.
func (r *restorer) isGone(name string) bool {
	switch r.Ask(r.route.From, []any{"TYPE", name}).Value {
	case "none":
		return true
	case "hash":
		return r.Ask(r.route.From, []any{"HLEN", name}).Value == int64(0)
	}
	return false
}

// bringBack copies a page of keys.
func (r *restorer) bringBack(ctx context.Context, keys []*key) error {
	var asked []command
	for _, k := range keys {
		asked = append(asked, command{"EXISTS", k.stored})
	}
	exists, err := r.to(ctx, asked...)
	var plain []*key
	for i := 0; i < len(keys) && err == nil; i++ {
		k, live := keys[i], number(exists[i].Value) > 0
		switch flags, leased := r.attributes(ctx, k); {
		case leased:
			r.note(k, actionLeased, "it belongs to a lease, whose holder must set it again")
		case exists[i].Err != nil && (r.DryRun || r.Merge):
			err = r.conclude(k, exists[i].Err)
		case live && r.target.Keep:
			err = r.finishCopy(ctx, k, errExists)
		case flags != "0" && r.route.To != 0:
			err = r.conclude(k, problem("it has flags of Consul's API, which exist only in database 0: use --to-prefix instead"))
		case r.DryRun && live:
			r.note(k, actionReplaced, "")
		case r.DryRun:
			r.note(k, actionRestored, "")
		case flags != "0":
			err = r.finishCopy(ctx, k, r.copyWithFlags(ctx, k, flags))
		default:
			plain = append(plain, k)
		}
	}
	for ; len(plain) > 0 && err == nil; plain = plain[fitting(plain):] {
		err = r.copyBatch(ctx, plain[:fitting(plain)])
	}
	return err
}

func (r *restorer) copyBatch(ctx context.Context, keys []*key) error {
	var rest []*key
	err := repeated(ctx, func() (err error) { rest, err = r.restore(ctx, keys); return err })
	for i := 0; i < len(keys) && err == nil; i++ {
		var failed error
		if k := keys[i]; slices.Contains(rest, k) {
			failed = r.copyPages(ctx, k)
			if k.kind != "string" {
				r.drafted[k.draftStem()] = true
			}
		}
		err = r.finishCopy(ctx, keys[i], failed)
	}
	return err
}

// finishCopy notes how the copy of a key has ended. A client may create the key at any time, so
// each way to copy can end in errExists.
func (r *restorer) finishCopy(ctx context.Context, k *key, err error) error {
	switch {
	case err == nil:
		r.note(k, actionRestored, "")
	case errors.Is(err, errExists) && r.Merge:
		err = r.merge(ctx, k)
	case errors.Is(err, errExists):
		r.note(k, actionKept, "it exists in the cluster")
		err = nil
	}
	if isProblem(err) && r.isGone(k.name) {
		err = errGone
	}
	return r.conclude(k, err)
}

// attributes returns the flags that Consul's API has given a key, and whether a lease holds it.
func (p *pair) attributes(ctx context.Context, k *key) (flags string, leased bool) {
	if p.number != 0 {
		return "0", false
	}
	answer, err := p.from.one(ctx, "CONSUL", "GET", k.name)
	if err != nil { // the backup is from before feature level 1
		return "0", false
	}
	entry := at(at(answer, 1), 0)
	return fmt.Sprint(at(entry, 4)), text(at(entry, 6)) != ""
}

// copyWithFlags writes a value, its flags and its expiry in one step, because the next restore
// skips a key that exists.
func (p *pair) copyWithFlags(ctx context.Context, k *key, flags string) error {
	value, err := p.readString(ctx, k)
	switch {
	case err != nil:
		return err
	case k.expires.IsZero():
		verb := "set"
		if p.target.Keep {
			verb = "cas" // with index 0: only if the key does not exist
		}
		answer, err := p.to.one(ctx, "CONSUL", "WRITE", verb, k.stored, value, flags, 0, "")
		if err == nil && len(list(at(answer, 1))) > 0 {
			return errExists
		}
		return err
	}
	_, err = p.sdk.Transact(ctx, func(s *client.Snapshot, batch *client.Batch) error {
		if p.target.Keep {
			if _, err := s.Get(k.stored); err == nil || refusedWith(err, "WRONGTYPE") {
				return errExists
			} else if !errors.Is(err, client.ErrNotFound) {
				return err
			}
		}
		batch.Do("CONSUL", "WRITE", "set", k.stored, value, flags, 0, "")
		batch.Do(k.expireCommand(k.stored)...)
		return nil
	})
	return err
}

// removeDrafts deletes the temporary keys that an interrupted restore has left of this run's keys.
// Their names are random, so that two runs never write to the same one.
func (r *restorer) removeDrafts(ctx context.Context) error {
	if len(r.drafted) == 0 || r.DryRun {
		return nil
	}
	return unlessProblem(r.to.scan(ctx, "*"+draftInfix+"*", func(names []string) error { // the user may not be allowed to
		var commands []command
		for _, name := range names {
			if stem, isDraft := stemOfDraft(name); isDraft && r.drafted[stem] {
				commands = append(commands, command{"DEL", name})
			}
		}
		_, err := r.to(ctx, commands...)
		return err
	}))
}

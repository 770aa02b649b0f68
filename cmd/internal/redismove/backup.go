package redismove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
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
	// All means that the user has not named the databases, so those without keys are no problem.
	All bool
	// Merge adds the members of a collection to the key that the cluster has. It needs Target.Keep.
	Merge  bool
	DryRun bool // nothing is written
	Lost   []LostJob
}

// LostJob is an unconfirmed job of the backup that could not return to its queue there.
type LostJob struct {
	Database   int
	Queue, Why string
}

// Route says into which database of the cluster a database of the backup goes.
type Route struct{ From, To int }

// FromBackup copies the selected keys into the cluster, and fails unless the cluster then has all
// of them. It keeps nothing in memory for a key that is done. It ignores the target's own database.
func FromBackup(cmd *cobra.Command, from Selection, target Target) error {
	connection := *target.Connection
	connection.Database, target.Connection = 0, &connection
	j := &job{cmd: cmd, target: target, began: time.Now()}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return "finished " + cli.Counted(j.done.Load(), "key") })
	for _, lost := range from.Lost {
		if from.selects(lost.Database, lost.Queue) && !target.Exclude.Match(lost.Queue) {
			j.report(lost, "an unconfirmed job is left out, because its queue in the backup cannot take it: %s", lost.Why)
		}
	}
	result := &Returned{DryRun: from.DryRun, Databases: []ReturnedDatabase{}}
	listing := newListing(cmd.OutOrStdout(), target.Output, from.DryRun)
	var err error
	found, matched := map[string]bool{}, map[string]bool{}
	for i := 0; i < len(from.Routes) && err == nil; i++ {
		r := &restorer{Selection: from, route: from.Routes[i], result: result, listing: listing}
		err = j.inTarget(r.route.To, func(p *pair) error { return r.run(cmd.Context(), p, found, matched) })
	}
	for _, name := range from.Keys {
		switch {
		case err != nil || found[name]:
		case from.hadKey(name):
			j.shown.Say("key %q has expired since the backup", name)
		default:
			j.problems.Add(1)
			j.shown.Say("key %q: the backup does not have it in %s at that moment", name, from.sources())
		}
	}
	if err == nil && len(result.Databases) > 0 {
		from.reportUnmatched(cmd.Context(), j, result, matched)
	}
	allExpired := err == nil && len(result.Databases) == 0 && from.hadAny(cmd.Context())
	if allExpired && !target.Exclude.Any() { // otherwise the user may have excluded them all
		j.shown.Say("all selected keys have expired since the backup")
	}
	j.shown.Stop()
	result.Problems = j.problems.Load()
	if printErr := listing.end(result); printErr != nil {
		return printErr
	}
	switch {
	case err != nil:
		return fmt.Errorf("restore stopped before the end; run it again: %w", err)
	case result.Problems+result.Kept+result.Leased > 0:
		return cli.ErrReported
	case len(result.Databases) == 0 && !allExpired:
		const advice = `--until selects an earlier moment, and "raftcask inspect" shows the backup's generations and databases`
		return fmt.Errorf("the backup has no such keys in %s at that moment; %s", from.sources(), advice)
	}
	return nil
}

// selects reports whether a key of the backup is selected.
func (s Selection) selects(db int, name string) bool {
	inDatabase := slices.ContainsFunc(s.Routes, func(route Route) bool { return route.From == db })
	return inDatabase && (slices.Contains(s.Keys, name) || hasAnyPrefix(name, s.Prefixes))
}

func hasAnyPrefix(name string, prefixes []string) bool {
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// hadKey reports whether a key existed at the moment of the backup.
func (s Selection) hadKey(name string) bool {
	return slices.ContainsFunc(s.Routes, func(route Route) bool {
		return number(s.AskThen(route.From, []any{"EXISTS", name}).Value) > 0
	})
}

// hadAny reports whether any selected key existed at the moment of the backup.
func (s Selection) hadAny(ctx context.Context) bool {
	for _, route := range s.Routes {
		for _, prefix := range s.Prefixes {
			err := backupServer(s.AskThen, route.From).scan(ctx, literal.Replace(prefix)+"*", func([]string) error { return errEnough })
			if errors.Is(err, errEnough) {
				return true
			}
		}
	}
	return slices.ContainsFunc(s.Keys, s.hadKey)
}

// reportUnmatched names the prefixes and databases that have selected nothing, while others have.
// The user has probably mistyped them, unless their keys have expired since the backup.
func (s Selection) reportUnmatched(ctx context.Context, j *job, result *Returned, matched map[string]bool) {
	for _, prefix := range s.Prefixes {
		one := Selection{AskThen: s.AskThen, Routes: s.Routes, Prefixes: []string{prefix}}
		if prefix != "" && !matched[prefix] && !one.hadAny(ctx) {
			j.report(prefix, "the backup has no key with the prefix %q in %s at that moment", prefix, s.sources())
		}
	}
	for _, route := range s.Routes {
		one := s
		one.Routes = []Route{route}
		hasKeys := slices.ContainsFunc(result.Databases, func(db ReturnedDatabase) bool { return db.From == route.From })
		if !s.All && !hasKeys && !one.hadAny(ctx) {
			j.report(route, "the backup has no such keys in database %d at that moment", route.From)
		}
	}
}

func (s Selection) sources() string {
	if len(s.Routes) == 1 {
		return fmt.Sprint("database ", s.Routes[0].From)
	}
	return "these databases"
}

// restorer brings the keys of one database back. It works on one key or batch at a time.
type restorer struct {
	Selection
	*pair
	route   Route
	result  *Returned
	listing *listing
	// drafts has the temporary keys that interrupted restores have left in the cluster, by their
	// stems. It is nil until a key may have one.
	drafts map[string][]string
}

// run notes in found which of the keys that were named the database has, and in matched which
// prefixes.
func (r *restorer) run(ctx context.Context, p *pair, found, matched map[string]bool) error {
	r.pair = p
	r.number, r.from = r.route.From, backupServer(r.Ask, r.route.From)
	before, mergedBefore := r.result.Keys, r.result.Merged
	// Queues come last, in a second pass. A running worker takes a job at once, and RQ and BullMQ
	// drop a job whose hash is missing.
	var hasKeys, hasQueues bool
	err := r.eachSelected(ctx, found, matched, func(names []string) error {
		others := slices.DeleteFunc(slices.Clone(names), r.isQueue)
		hasKeys = hasKeys || len(names) > 0
		hasQueues = hasQueues || len(others) < len(names)
		return r.bringBack(ctx, others)
	})
	if err == nil && hasQueues {
		err = r.eachSelected(ctx, found, matched, func(names []string) error {
			return r.bringBack(ctx, slices.DeleteFunc(names, func(name string) bool { return !r.isQueue(name) }))
		})
	}
	if hasKeys {
		r.result.Databases = append(r.result.Databases, ReturnedDatabase{r.route.From, r.route.To, r.result.Keys - before, r.result.Merged - mergedBefore})
	}
	return err
}

// eachSelected passes each selected key to visit once, even if several flags select it: the first
// of them counts. The backup does not change, so a scan of it repeats no key.
func (r *restorer) eachSelected(ctx context.Context, found, matched map[string]bool, visit func(names []string) error) error {
	named := map[string]bool{}
	for _, name := range r.Keys {
		if named[name] || r.isGone(name) {
			continue
		}
		named[name], found[name] = true, true
		if r.target.Exclude.Match(name) {
			continue
		}
		if err := visit([]string{name}); err != nil {
			return err
		}
	}
	for i, prefix := range r.Prefixes {
		isPassedOver := func(name string) bool {
			return named[name] || hasAnyPrefix(name, r.Prefixes[:i]) || r.target.Exclude.Match(name) || r.isGone(name)
		}
		err := r.from.scan(ctx, literal.Replace(prefix)+"*", func(names []string) error {
			matched[prefix] = true
			return visit(slices.DeleteFunc(names, isPassedOver))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (r *restorer) isQueue(name string) bool {
	kind := r.Ask(r.route.From, []any{"TYPE", name}).Value
	return kind == "list" || kind == "zset" || kind == "stream"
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
func (r *restorer) bringBack(ctx context.Context, names []string) error {
	keys, err := r.describe(ctx, names)
	for len(keys) > 0 && err == nil {
		n := fitting(keys)
		err, keys = r.bringBackBatch(ctx, keys[:n]), keys[n:]
	}
	return cmp.Or(err, r.listing.err)
}

func (r *restorer) bringBackBatch(ctx context.Context, keys []*key) error {
	var asked []command
	for _, k := range keys {
		asked = append(asked, command{"EXISTS", k.stored})
	}
	exists, err := r.to(ctx, asked...)
	var plain, existing []*key
	for i := 0; i < len(keys) && err == nil; i++ {
		k, live := keys[i], number(exists[i].Value) > 0
		a, unread := r.attributesOf(ctx, k)
		switch k.flags = a.flags; {
		case unread != nil:
			err = r.conclude(k, problem("it is not known whether it has a lease or flags: "+unread.Error()))
		case a.leased:
			r.note(k, actionLeased, "it belongs to a lease, whose holder must set it again")
		case exists[i].Err != nil && (r.DryRun || r.Merge):
			err = r.conclude(k, exists[i].Err)
		case a.flags != "" && r.route.To != 0:
			err = r.conclude(k, problem("it has flags of Consul's API, which exist only in database 0: use --to-prefix instead"))
		case live && r.target.Keep:
			existing = append(existing, k)
		case r.DryRun && live:
			r.note(k, actionReplaced, "")
		case r.DryRun:
			r.note(k, actionRestored, "")
		default:
			plain = append(plain, k)
		}
		if err == nil && k.kind != "string" && k.bytes > maxDumpBytes {
			err = r.removeDrafts(ctx, k)
		}
	}
	if err == nil {
		err = r.copyBatch(ctx, plain)
	}
	if err != nil {
		return err
	}
	return r.finishExisting(ctx, existing)
}

func (r *restorer) copyBatch(ctx context.Context, keys []*key) error {
	if err := r.lookBeforeReplacing(ctx, keys); err != nil {
		return err
	}
	var rest []*key
	err := repeated(ctx, func() (err error) { rest, err = r.restore(ctx, keys); return err })
	for i := 0; i < len(keys) && err == nil; i++ {
		k, inPages := keys[i], slices.Contains(rest, keys[i])
		var failed error
		if inPages {
			failed = r.copyPages(ctx, k)
		}
		err = r.finishCopy(ctx, k, failed)
		if err == nil && inPages && k.kind != "string" {
			err = r.removeDrafts(ctx, k)
		}
	}
	return err
}

// finishCopy notes how the copy of a key has ended. A client may create the key at any time, so
// each way to copy can end in ErrExists.
func (r *restorer) finishCopy(ctx context.Context, k *key, err error) error {
	if errors.Is(err, ErrExists) {
		return r.finishExisting(ctx, []*key{k})
	}
	if err == nil {
		r.note(k, actionRestored, "")
	}
	return r.finish(k, err)
}

// finishExisting deals with keys that the cluster has, and must keep. One that is equal to the
// backup's counts as restored, so that an interrupted restore can be repeated.
func (r *restorer) finishExisting(ctx context.Context, keys []*key) error {
	found, err := r.unequal(ctx, keys)
	for i := 0; i < len(keys) && err == nil; i++ {
		k, outcome := keys[i], found[keys[i]]
		switch {
		case outcome == nil:
			r.note(k, actionEqual, "")
		case isProblem(outcome) && r.Merge:
			outcome = r.merge(ctx, k)
		case isMismatch(outcome):
			r.note(k, actionKept, "it differs in the cluster")
			outcome = nil
		case isProblem(outcome):
			outcome = fmt.Errorf("it exists in the cluster, and could not be compared: %w", outcome)
		}
		err = r.finish(k, outcome)
	}
	return err
}

// finish is conclude for a key that may have expired in the backup meanwhile.
func (r *restorer) finish(k *key, err error) error {
	if isProblem(err) && r.isGone(k.name) {
		err = errGone
	}
	return r.conclude(k, err)
}

// attributesOf returns the attributes of a key in the backup.
func (r *restorer) attributesOf(ctx context.Context, k *key) (attributes, error) {
	if r.number != 0 {
		return attributes{}, nil
	}
	answer, err := r.from.one(ctx, attributesCommand(k.name)...)
	return attributesIn(answer), err
}

// removeDrafts deletes the temporary keys that interrupted restores have left of a key. Their names
// are random, so that two runs never write to the same one.
func (r *restorer) removeDrafts(ctx context.Context, k *key) error {
	if r.DryRun {
		return nil
	}
	if r.drafts == nil {
		r.drafts = map[string][]string{}
		err := r.to.scan(ctx, "*"+draftInfix+"*", func(names []string) error {
			for _, name := range names {
				if stem, isDraft := stemOfDraft(name); isDraft {
					r.drafts[stem] = append(r.drafts[stem], name)
				}
			}
			return nil
		})
		if unlessProblem(err) != nil { // the user may not be allowed to scan
			return err
		}
	}
	var commands []command
	for _, name := range r.drafts[k.draftStem()] {
		commands = append(commands, command{"DEL", name})
	}
	delete(r.drafts, k.draftStem())
	_, err := r.to(ctx, commands...)
	return err
}

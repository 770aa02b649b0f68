package fromredis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// This file copies keys from a backup, which answers Redis's commands as a server would.

// Selection names keys of a backup.
type Selection struct {
	// Ask evaluates a read on the backup's database.
	Ask func(args []any) client.Result
	// Keys and Prefixes select the keys.
	Keys, Prefixes []string
}

// Returned is the result of FromBackup.
type Returned struct {
	Keys     int64 `json:"keys"`     // brought back
	Kept     int64 `json:"kept"`     // exist in the cluster, and were left as they are
	Problems int64 `json:"problems"` // stderr has a line for each
}

// WriteText is part of cli.Result.
func (r Returned) WriteText(w io.Writer) error {
	kept := ""
	if r.Kept > 0 {
		kept = fmt.Sprintf("; %d keys exist in the cluster and were not changed (--replace overwrites them)", r.Kept)
	}
	_, err := fmt.Fprintf(w, "brought back %d keys; %d problems%s\n", r.Keys, r.Problems, kept)
	return err
}

// errExists means that a key is in the cluster, and Target.Keep protects it.
var errExists = errors.New("the key exists")

const errNotInBackup = problem("the backup does not have it at that moment, or it has expired since")

// FromBackup copies the selected keys into the target's database.
func FromBackup(cmd *cobra.Command, from Selection, target Target) error {
	sdk, err := target.dial(0)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // everything was answered
	j := &job{cmd: cmd, target: target, began: time.Now()}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string { return fmt.Sprintf("brought back %d keys", j.done.Load()) })
	p := &pair{job: j, database: database{number: target.Database}, from: from.server, to: clusterServer(sdk)}
	seen := map[string]bool{}
	work := func(names []string) error {
		var fresh []string
		for _, name := range names {
			if !seen[name] {
				seen[name], fresh = true, append(fresh, name)
			}
		}
		return p.bringBack(cmd.Context(), fresh)
	}
	for _, name := range from.Keys {
		if number(from.Ask([]any{"EXISTS", name}).Value) == 0 {
			_ = p.conclude(&key{name: name}, errNotInBackup) // a problem ends nothing
		} else if err == nil {
			err = work([]string{name})
		}
	}
	for _, prefix := range from.Prefixes {
		if err == nil {
			err = p.from.scan(cmd.Context(), globSpecials.Replace(prefix)+"*", work)
		}
	}
	j.shown.Stop()
	result := Returned{j.done.Load(), j.kept.Load(), j.problems.Load()}
	if printErr := target.Print(cmd.OutOrStdout(), result); printErr != nil {
		return printErr
	}
	switch {
	case err != nil:
		return fmt.Errorf("restore stopped before the end; run it again: %w", err)
	case result.Problems > 0:
		return cli.ErrReported
	case len(seen) == 0:
		return fmt.Errorf("the backup has no such keys in database %d at that moment", target.Database)
	}
	return nil
}

var globSpecials = strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`)

func (s Selection) server(_ context.Context, commands ...command) ([]client.Result, error) {
	answers := make([]client.Result, len(commands))
	for i, args := range commands {
		if answers[i] = s.Ask(args); answers[i].Err != nil {
			answers[i].Err = problem("the backup refuses " + text(args[0]) + ": " + answers[i].Err.Error())
		}
	}
	return answers, nil
}

// bringBack copies a page of keys.
func (p *pair) bringBack(ctx context.Context, names []string) error {
	keys, err := p.describe(ctx, names)
	if err != nil {
		return err
	}
	var asked []command
	for _, k := range keys {
		asked = append(asked, command{"EXISTS", k.stored})
	}
	exists, err := p.to(ctx, asked...)
	var plain []*key
	for i := 0; i < len(keys) && err == nil; i++ {
		k := keys[i]
		switch flags, leased := p.attributes(ctx, k); {
		case leased:
			p.shown.Say("left out: key %q belongs to a lease, whose holder must set it again", k.name)
		case p.target.Keep && number(exists[i].Value) > 0:
			p.kept.Add(1)
		case flags != "0":
			err = p.conclude(k, p.copyWithFlags(ctx, k, flags))
		default:
			plain = append(plain, k)
		}
	}
	for ; len(plain) > 0 && err == nil; plain = plain[fitting(plain):] {
		err = importBatch(ctx, p, plain[:fitting(plain)])
	}
	return err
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

func (p *pair) copyWithFlags(ctx context.Context, k *key, flags string) error {
	value, err := p.from.one(ctx, "GET", k.name)
	if err != nil {
		return err
	}
	verb := "set"
	if p.target.Keep {
		verb = "cas" // with index 0: only if the key does not exist
	}
	answer, err := p.to.one(ctx, "CONSUL", "WRITE", verb, k.stored, value, flags, 0, "")
	switch {
	case err != nil:
		return err
	case len(list(at(answer, 1))) > 0:
		return errExists
	case !k.expires.IsZero():
		_, err = p.to.one(ctx, "PEXPIRE", k.stored, k.ttl())
	}
	return err
}

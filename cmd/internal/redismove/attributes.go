package redismove

// This file reads and replaces what a key of raftcask has beyond Redis's data: flags and a lease.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/client"
)

// attributes are the flags that Consul's API has given a key, and whether a lease holds it. Only
// keys of database 0 have any.
type attributes struct {
	flags  string // a decimal number, or "" for 0
	leased bool
}

func attributesCommand(name string) command { return command{"CONSUL", "GET", name} }

// attributesIn reads the answer to attributesCommand. A refusal gives no attributes.
func attributesIn(answer any) attributes {
	entry := at(at(answer, 1), 0)
	a := attributes{flags: text(at(entry, 4)), leased: text(at(entry, 6)) != ""}
	if a.flags == "0" {
		a.flags = ""
	}
	return a
}

// withoutAttributed returns the keys that Redis's commands can copy whole, and concludes the others
// with a problem. Without its lease, a lock would be held for ever.
func (p *pair) withoutAttributed(ctx context.Context, keys []*key) (plain []*key, _ error) {
	if p.source == nil || !p.source.nodes[0].first.isRaftcask() || p.number != 0 {
		return keys, nil
	}
	for len(keys) > 0 { // in batches, because the answers have the values too
		batch := keys[:fitting(keys)]
		keys = keys[len(batch):]
		var asked []command
		for _, k := range batch {
			asked = append(asked, attributesCommand(k.name))
		}
		answers, err := p.from(ctx, asked...)
		if err != nil {
			return nil, err
		}
		for i, k := range batch {
			const advice = "; --exclude leaves it out"
			var why error
			switch a := attributesIn(answers[i].Value); {
			case answers[i].Err != nil && !lacksCommand(answers[i].Err):
				why = problem("it is not known whether it has a lease or flags: " + answers[i].Err.Error())
			case a.leased:
				why = problem("it belongs to a lease, and would stay for ever without it" + advice)
			case a.flags != "":
				why = problem("it has flags of Consul's API, which only a backup keeps" + advice)
			default:
				plain = append(plain, k)
				continue
			}
			_ = p.conclude(k, why) // a problem ends nothing
		}
	}
	return plain, nil
}

// targetHasAttributes reports whether the keys go into database 0 of a cluster.
func (p *pair) targetHasAttributes() bool { return p.sdk != nil && p.target.databaseFor(p.number) == 0 }

// involvesAttributes reports whether SET cannot copy a string: it neither sets nor removes any.
func (k *key) involvesAttributes() bool {
	return k.flags != "" || k.live != attributes{} || k.liveErr != nil
}

// readLive reads the attributes of strings in the cluster. The answers have the values too.
func (p *pair) readLive(ctx context.Context, keys []*key) error {
	var asked []command
	for _, k := range keys {
		asked = append(asked, attributesCommand(k.stored))
	}
	answers, err := p.to(ctx, asked...)
	for i, answer := range answers {
		keys[i].live, keys[i].liveErr = attributesIn(answer.Value), nil
		if answer.Err != nil && !lacksCommand(answer.Err) {
			keys[i].liveErr = fmt.Errorf("it is not known whether it has a lease or flags in the cluster: %w", answer.Err)
		}
	}
	return err
}

// lookBeforeReplacing calls readLive for the strings that will replace a string. A collection takes
// the attributes off by itself.
func (p *pair) lookBeforeReplacing(ctx context.Context, keys []*key) error {
	if p.target.Keep || !p.targetHasAttributes() {
		return nil
	}
	keys = slices.DeleteFunc(slices.Clone(keys), func(k *key) bool { return k.kind != "string" })
	var asked []command
	for _, k := range keys {
		asked = append(asked, command{"TYPE", k.stored}, command{"STRLEN", k.stored})
	}
	heads, err := p.to(ctx, asked...)
	var batch []*key
	var bytes int64
	for i := 0; i < len(keys) && err == nil; i++ {
		if kind := heads[2*i]; kind.Value == "string" || refusedWith(kind.Err, "NOPERM") {
			batch, bytes = append(batch, keys[i]), bytes+number(heads[2*i+1].Value)
		}
		if bytes >= batchBytes || i == len(keys)-1 {
			err, batch, bytes = p.readLive(ctx, batch), nil, 0
		}
	}
	return err
}

// compareAttributes concludes the strings that differ in their flags, or that a lease holds in the
// cluster. It returns the other keys.
func (v *verifier) compareAttributes(ctx context.Context, p *pair, keys []*pager) (open []*pager, _ error) {
	var asked []*key
	for _, k := range keys {
		if k.kind == "string" {
			asked = append(asked, k.key)
		}
	}
	err := p.readLive(ctx, asked)
	for i := 0; i < len(keys) && err == nil; i++ {
		switch k := keys[i].key; {
		case k.liveErr != nil:
			err = v.conclude(ctx, p, k, k.liveErr)
		case k.live.leased:
			err = v.conclude(ctx, p, k, differs("it has a lease here"))
		case k.live.flags != k.flags:
			err = v.conclude(ctx, p, k, differs("the flags of Consul's API"))
		default:
			open = append(open, keys[i])
		}
	}
	return open, err
}

// WriteWithFlags returns the command that sets a string with its flags, by the verb "set" or "cas".
// Either keeps a lease, so a leased key is deleted first, in the same atomic step.
func WriteWithFlags(verb, name string, value, flags any, leased bool) []any {
	write := []any{"CONSUL", "WRITE"}
	if leased {
		write = append(write, "delete", name, "", 0, 0, "")
	}
	return append(write, verb, name, value, flags, 0, "")
}

// ErrTooLongToReplace is why a string that only fits as a bitmap does not replace a key.
const ErrTooLongToReplace = problem("it is too long to take a lease or flags off the key in the cluster: delete that key first")

// copyWithAttributes writes a value, its flags and its expiry in one step, because the next restore
// leaves a key that exists as it is.
func (p *pair) copyWithAttributes(ctx context.Context, k *key) (err error) {
	if k.liveErr != nil {
		return k.liveErr
	}
	value, err := p.readString(ctx, k)
	defer func() {
		if k.flags == "" && MayFitAsBitmap(len(value), err) {
			err = ErrTooLongToReplace
		}
	}()
	flags, leased := cmp.Or(k.flags, "0"), k.live.leased && !p.target.Keep
	switch {
	case err != nil:
		return err
	case k.expires.IsZero():
		verb := "set"
		if p.target.Keep {
			verb = "cas" // with index 0: only if the key does not exist
		}
		answer, err := p.to.one(ctx, WriteWithFlags(verb, k.stored, value, flags, leased)...)
		if err == nil && len(list(at(answer, 1))) > 0 {
			return ErrExists
		}
		return err
	}
	_, err = p.sdk.Transact(ctx, func(s *client.Snapshot, batch *client.Batch) error {
		if p.target.Keep {
			if _, err := s.Get(k.stored); err == nil || refusedWith(err, "WRONGTYPE") {
				return ErrExists
			} else if !errors.Is(err, client.ErrNotFound) {
				return err
			}
		}
		batch.Do(WriteWithFlags("set", k.stored, value, flags, leased)...)
		batch.Do(k.expireCommand(k.stored)...)
		return nil
	})
	return err
}

// ReadAttributes returns the flags of a key in database 0 of a cluster, and whether it has a lease.
func ReadAttributes(ctx context.Context, sdk *client.Client, name string) (flags uint64, leased bool, _ error) {
	k := &key{stored: name}
	err := (&pair{to: clusterServer(sdk)}).readLive(ctx, []*key{k})
	flags, _ = strconv.ParseUint(k.live.flags, 10, 64) // "" is 0
	return flags, k.live.leased, cmp.Or(err, k.liveErr)
}

package redismove

// This file compares for import and restore: a key that the cluster has already, and the finished
// copy of a server that may have changed meanwhile.

import (
	"context"
	"errors"
	"fmt"
)

// ErrExists means that a key is in the cluster, and Target.Keep protects it.
var ErrExists = errors.New("the key exists")

// mismatch is the problem of a key that is missing or different.
type mismatch struct{ problem }

func (m mismatch) Unwrap() error { return m.problem }

func isMismatch(err error) bool {
	_, ok := errors.AsType[mismatch](err)
	return ok
}

// unequal compares keys, and counts and prints nothing. For each key that is not equal, it returns
// a mismatch, errGone, or the problem that has prevented the comparison.
func (p pair) unequal(ctx context.Context, keys []*key) (map[*key]error, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	p.job = &job{source: p.source, target: p.target, sum: p.sum}
	found := map[*key]error{}
	err := p.compareWith(ctx, new(verifier), keys, func(k *key, err error) { found[k] = err })
	return found, err
}

// splitExisting separates the keys that the cluster lacks from those that it has. It only saves
// work: each write checks again. So a key counts as absent if the user may not ask.
func (p *pair) splitExisting(ctx context.Context, keys []*key) (absent, existing []*key, _ error) {
	var asked []command
	for _, k := range keys {
		asked = append(asked, command{"EXISTS", k.stored})
	}
	answers, err := p.to(ctx, asked...)
	for i, answer := range answers {
		if number(answer.Value) > 0 {
			existing = append(existing, keys[i])
		} else {
			absent = append(absent, keys[i])
		}
	}
	return absent, existing, err
}

// concludeExisting counts a key that the cluster has as imported if it is equal to the source's.
func (p *pair) concludeExisting(ctx context.Context, keys []*key) error {
	found, err := p.unequal(ctx, keys)
	for i := 0; i < len(keys) && err == nil; i++ {
		outcome := found[keys[i]]
		if isProblem(outcome) {
			outcome = fmt.Errorf("not imported, because the cluster has this key (%w); --replace overwrites it", outcome)
		}
		err = p.conclude(keys[i], outcome)
	}
	return err
}

// checkCopy reads a server a second time, and compares. An import reads a list by position, so one
// pop meanwhile makes it miss an element that never left the list.
func (j *job) checkCopy() error {
	defer j.gone.Store(j.gone.Load()) // each of those keys has been counted already
	return j.reader.eachBatch(func(ctx context.Context, p *pair, keys []*key) error {
		found, err := p.unequal(ctx, keys)
		p.compared.Add(int64(len(keys)))
		for i := 0; i < len(keys) && err == nil; i++ {
			switch outcome := found[keys[i]]; {
			case isMismatch(outcome):
				const advice = "stop the writers and run the import again with --replace, or use --follow"
				err = p.conclude(keys[i], fmt.Errorf("somebody has changed it during the import (%w); %s", outcome, advice))
			case isProblem(outcome):
				err = p.conclude(keys[i], fmt.Errorf("its copy could not be compared: %w", outcome))
			}
		}
		return err
	})
}

package bulk

// This file keeps import from replacing a key unasked. A key that the cluster has counts as
// imported if it is equal to the file's.

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
)

// attributes are what a string has besides its value and its expiry time. SET changes neither.
type attributes struct {
	flags  uint64
	leased bool
}

// attributesOf reads the attributes of a key in the cluster. A key that is absent has none.
func (j *job) attributesOf(ctx context.Context, key string) (attributes, error) {
	if j.database != 0 || len(key) > maxFlaggedKeyBytes {
		return attributes{}, nil
	}
	flags, leased, err := redismove.ReadAttributes(ctx, j.sdk, key)
	return attributes{flags, leased}, err
}

// storeKey makes a key as the file has it, or returns why it is not. With asBitmap, a value may be
// too long for one command.
func (j *job) storeKey(ctx context.Context, p pair, asBitmap bool) error {
	var live attributes
	var unread error
	if j.replace {
		if live, unread = j.attributesOf(ctx, p.key); unread != nil && !isProblem(unread) {
			return unread
		}
	}
	store := func(replace bool) error {
		err := j.put(ctx, p, live, replace)
		switch {
		case !asBitmap || !redismove.MayFitAsBitmap(len(p.value), err):
			return err
		case live.leased && unread == nil:
			return problem(redismove.ErrTooLongToReplace.Error())
		}
		return j.storeBitmap(ctx, p, live, replace)
	}
	switch err := store(j.replace && unread == nil); {
	case !errors.Is(err, redismove.ErrExists):
		return err
	case unread != nil: // the key may have a lease
		live.leased = true
		return store(true)
	}
	return j.checkExisting(ctx, p)
}

// put writes a key with one command. Unless replace is set, it returns redismove.ErrExists for one
// that the cluster has. That may also be the work of an attempt with an unknown outcome.
func (j *job) put(ctx context.Context, p pair, live attributes, replace bool) error {
	withFlags := p.flags != 0 || live != attributes{}
	if p.expires() {
		stored, err := j.putExpiring(ctx, p, withFlags, live.leased, replace)
		if err == nil && !stored {
			return redismove.ErrExists
		}
		return err
	}
	if withFlags {
		verb := "cas" // with index 0: only if the key does not exist
		if replace {
			verb = "set"
		}
		answer, err := j.write(ctx, redismove.WriteWithFlags(verb, p.key, p.value, p.flags, live.leased)...)
		if parts, _ := answer.([]any); len(parts) > 1 {
			if failures, _ := parts[1].([]any); len(failures) > 0 {
				return redismove.ErrExists
			}
		}
		return err
	}
	args := []any{"SET", p.key, p.value}
	if !replace {
		args = append(args, "NX")
	}
	answer, err := j.write(ctx, args...)
	if err == nil && answer == nil {
		return redismove.ErrExists
	}
	return err
}

// checkExisting returns a problem unless the cluster has a key as the file has it.
func (j *job) checkExisting(ctx context.Context, p pair) error {
	err := j.compare(ctx, p)
	if refusal, ok := errors.AsType[*client.ServerError](err); ok && refusal.Code() == "WRONGTYPE" {
		err = problem("it is no string")
	}
	if isProblem(err) {
		return fmt.Errorf("the cluster has this key (%w); --replace overwrites it", err)
	}
	return err
}

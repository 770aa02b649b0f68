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

// put writes a key with one command. Unless the job replaces keys, it returns redismove.ErrExists
// for one that the cluster has. That may also be the work of an attempt with an unknown outcome.
func (j *job) put(ctx context.Context, p pair, withFlags bool) error {
	if p.expires() {
		stored, err := j.putExpiring(ctx, p, withFlags, j.replace)
		if err == nil && !stored {
			return redismove.ErrExists
		}
		return err
	}
	if withFlags {
		verb := "cas" // with index 0: only if the key does not exist
		if j.replace {
			verb = "set"
		}
		answer, err := j.write(ctx, "CONSUL", "WRITE", verb, p.key, p.value, p.flags, 0, "")
		if parts, _ := answer.([]any); len(parts) > 1 {
			if failures, _ := parts[1].([]any); len(failures) > 0 {
				return redismove.ErrExists
			}
		}
		return err
	}
	args := []any{"SET", p.key, p.value}
	if !j.replace {
		args = append(args, "NX")
	}
	answer, err := j.write(ctx, args...)
	if err == nil && answer == nil {
		return redismove.ErrExists
	}
	return err
}

// checkExisting returns a problem unless the cluster has a key as the file has it.
func (j *job) checkExisting(ctx context.Context, p pair, withFlags bool) error {
	err := j.compare(ctx, file{key: p.key}, p.value)
	if err == nil && withFlags {
		err = j.compareFlags(ctx, p)
	}
	if err == nil {
		err = j.compareExpiry(ctx, p)
	}
	if refusal, ok := errors.AsType[*client.ServerError](err); ok && refusal.Code() == "WRONGTYPE" {
		err = problem("it is no string")
	}
	if isProblem(err) {
		return fmt.Errorf("the cluster has this key (%w); --replace overwrites it", err)
	}
	return err
}

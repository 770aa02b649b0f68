package command

// This file lets a node change a key of its own, such as the one with the users, as a client would
// with WATCH.

import (
	"context"
	"errors"
)

// updateTries limits the attempts of UpdateKey.
const updateTries = 10

// SetCall returns the call that stores a value.
func SetCall(key, value []byte) Call { return namedCall("set", key, value) }

func namedCall(name string, args ...[]byte) Call {
	spec, _ := Find([]byte(name))
	return Call{Spec: spec, Args: append([][]byte{[]byte(name)}, args...)}
}

// UpdateKey reads a key, and applies the writes that edit returns, if there are any. It begins
// again if somebody else has changed the key in between. The function exec does what Executor.Exec
// does, and subject names the key's contents for a person. Except for those of edit, the text of an
// error is a reply.
func UpdateKey(ctx context.Context, exec func(context.Context, []Call) []Reply, key []byte, subject string,
	edit func(value []byte, found bool) ([]Call, error),
) error {
	keys := [][]byte{key}
	for range updateTries {
		replies := exec(ctx, []Call{WatchCall(keys), namedCall("get", key)})
		if err := firstError(replies); err != nil {
			return err
		}
		writes, err := edit(replies[1].Bytes(), replies[1].Kind() != KindNil)
		if err != nil || len(writes) == 0 {
			return err
		}
		watched, ok := ParseWatched(keys, &replies[0])
		if !ok {
			return errors.New("ERR the leader's reply to WATCH is malformed")
		}
		reply := exec(ctx, []Call{TransactionCall(watched, writes)})[0]
		if reply.Kind() != KindNilArray {
			return firstError(append([]Reply{reply}, reply.Elems()...))
		}
	}
	return errors.New("TRYAGAIN not applied: others change " + subject + " at the same time")
}

func firstError(replies []Reply) error {
	for i := range replies {
		if replies[i].IsErr() {
			return errors.New(replies[i].Text())
		}
	}
	return nil
}

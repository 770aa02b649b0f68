package main

import (
	"errors"
	"iter"
	"math"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
)

var sdkScript = client.NewScript("return redis.call('GET', KEYS[1])")

// sdkGroups has the calls that do work of their own, and one read and one write of each type. The
// other methods only send a command of rows.txt.
var sdkGroups = []callGroup[*user]{
	{manyKeys.named("SDK keys"), (*user).setKeys, []call[*user]{
		{name: "Get", do: func(u *user, v *values) error { return errorOf(u.Get(u.ctx, v.key())) }},
		{name: "Set", do: func(u *user, v *values) error { return u.Set(u.ctx, v.key(), []byte(shortValue)) }},
		{name: "Eval", do: func(u *user, v *values) error { return errorOf(u.Eval(u.ctx, sdkScript, []string{v.key()})) }},
		{name: "Transact of a key", do: func(u *user, v *values) error { return u.copyInTransaction(v.key()) }},
		{name: "Range of 10", do: func(u *user, v *values) error {
			return errorOf(u.Range(u.ctx, keyPrefix, client.RangeOptions{After: v.key(), Count: 10}))
		}},
		{name: "Pages of all", do: func(u *user, _ *values) error { return drain(u.Pages(u.ctx, keyPrefix, client.RangeOptions{})) }},
		{name: "Scan of all", do: func(u *user, _ *values) error { return drain(u.Scan(u.ctx, "*")) }},
		{name: "List of all", do: func(u *user, _ *values) error { return u.list(keyPrefix) }},
		{name: "List of a short prefix", do: func(u *user, v *values) error { return u.list(keyName(v.n - 1)) }},
		{name: "Watch of one existing key", do: func(u *user, v *values) error {
			for _, err := range u.WatchKeys(u.ctx, []string{v.key()}, client.WithExisting()) {
				return err
			}
			return errors.New("the watch has ended")
		}},
		{name: "Acquire and Release", do: func(u *user, _ *values) error {
			held, err := lock.Acquire(u.ctx, u.Client, "lock", time.Minute)
			if err != nil {
				return err
			}
			return held.Release()
		}},
		{name: "DeletePrefix of a key", prepare: (*user).setOther, do: func(u *user, _ *values) error { return errorOf(u.DeletePrefix(u.ctx, "o", 0)) }},
		{name: "DeletePrefix of all", prepare: (*user).setKeys, do: func(u *user, _ *values) error { return errorOf(u.DeletePrefix(u.ctx, keyPrefix, 0)) }},
	}},
	{sizes{"SDK many arguments", 10, 5000, "keys"}, (*user).setKeys, []call[*user]{
		{name: "MGet of all", do: withAllKeys(func(u *user, keys []string) error { return errorOf(u.MGet(u.ctx, keys...)) })},
		{name: "MSet of all", do: withAllKeys(func(u *user, keys []string) error { return u.MSet(u.ctx, withShortValues(keys)) })},
		{name: "Run of all", do: withAllKeys(func(u *user, keys []string) error {
			var b client.Batch
			for _, key := range keys {
				b.Set(key, []byte(shortValue))
			}
			return errorOf(u.Run(u.ctx, &b))
		})},
		{name: "Transact of all", do: withAllKeys(func(u *user, keys []string) error { return u.copyInTransaction(keys...) })},
	}},
	{manyElements.named("SDK collections"), (*user).addElements, []call[*user]{
		{name: "HGet", do: func(u *user, v *values) error { return errorOf(u.HGet(u.ctx, "hash", v.key())) }},
		{name: "HGetAll of all", do: func(u *user, _ *values) error { return errorOf(u.HGetAll(u.ctx, "hash")) }},
		{name: "HIncrBy", do: func(u *user, _ *values) error { return errorOf(u.HIncrBy(u.ctx, "hash", "count", 1)) }},
		{name: "Transact of a field", do: func(u *user, v *values) error {
			return errorOf(u.Transact(u.ctx, func(s *client.Snapshot, b *client.Batch) error {
				b.HIncrBy("hash", "count", 1)
				return errorOf(s.HGet("hash", v.key()))
			}))
		}},
		{name: "LRange of all", do: func(u *user, _ *values) error { return errorOf(u.LRange(u.ctx, "list", 0, -1)) }},
		{name: "BLMove", do: func(u *user, _ *values) error { return errorOf(u.BLMove(u.ctx, "list", "list")) }},
		{name: "SIsMember", do: func(u *user, v *values) error { return errorOf(u.SIsMember(u.ctx, "set", v.key())) }},
		{name: "SMembers of all", do: func(u *user, _ *values) error { return errorOf(u.SMembers(u.ctx, "set")) }},
		{name: "ZRangeByScore of 10", do: func(u *user, _ *values) error { return errorOf(u.ZRangeByScore(u.ctx, "zset", 0, math.Inf(1), 10)) }},
		{name: "ZRange of all", do: func(u *user, _ *values) error { return errorOf(u.ZRange(u.ctx, "zset", 0, -1)) }},
		{name: "ZIncrBy", do: func(u *user, v *values) error { return errorOf(u.ZIncrBy(u.ctx, "zset", v.key(), 1)) }},
		{name: "XAdd", do: func(u *user, v *values) error {
			return errorOf(u.XAdd(u.ctx, "stream", withShortValues([]string{v.key()})))
		}},
	}},
	{longValue.named("SDK value"), (*user).setLong, []call[*user]{
		{name: "Get of all bytes", do: func(u *user, _ *values) error { return errorOf(u.Get(u.ctx, keyPrefix)) }},
		{name: "Set of all bytes", do: (*user).setLong},
		{name: "GetRange of 10", do: func(u *user, _ *values) error { return errorOf(u.GetRange(u.ctx, keyPrefix, 20, 29)) }},
		{name: "Append", do: func(u *user, _ *values) error { return errorOf(u.Append(u.ctx, keyPrefix, []byte("x"))) }},
		{name: "Expire", do: func(u *user, _ *values) error { return u.Expire(u.ctx, keyPrefix, time.Hour) }},
		{name: "Transact of its length", do: func(u *user, _ *values) error {
			return errorOf(u.Transact(u.ctx, func(s *client.Snapshot, b *client.Batch) error {
				b.Incr("count")
				return errorOf(s.StrLen(keyPrefix))
			}))
		}},
	}},
}

func withAllKeys(do func(u *user, keys []string) error) action[*user] {
	return func(u *user, v *values) error {
		return v.inParts(v.n, func(keys []string) error { return do(u, keys) })
	}
}

func (u *user) list(prefix string) error {
	_, _, err := u.List(u.ctx, prefix)
	return err
}

// copyInTransaction reads keys, and writes their values again.
func (u *user) copyInTransaction(keys ...string) error {
	return errorOf(u.Transact(u.ctx, func(s *client.Snapshot, b *client.Batch) error {
		found, err := s.MGet(keys...)
		for i, value := range found {
			b.Set(keys[i], value)
		}
		return err
	}))
}

func drain[T any](all iter.Seq2[T, error]) error {
	for _, err := range all {
		if err != nil {
			return err
		}
	}
	return nil
}

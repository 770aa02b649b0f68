package client

// The writes of a Client are built here, so that batches and transactions have the same ones.

import (
	"errors"
	"slices"
	"strconv"
	"time"
)

// Set adds [Client.Set]; its result is read with OK.
func (b *Batch) Set(key string, value []byte, opts ...SetOption) {
	b.add(newSet(key, value, opts))
}

// Swap adds [Client.Swap]; its result is read with Bytes.
func (b *Batch) Swap(key string, value []byte, opts ...SetOption) {
	r, err := newSet(key, value, opts)
	if err == nil && r.conditional() {
		err = errors.New("client: Swap cannot take a condition, because its answer could not say whether the condition held: use Set or Transact")
	}
	r.args, r.repeatable = append(r.args, "GET"), false
	b.add(r, err)
}

// MSet adds [Client.MSet]; its result is read with OK.
func (b *Batch) MSet(values map[string][]byte) {
	b.addIfAny("MSET", pairs(values))
}

// MSetIfAbsent adds [Client.MSetIfAbsent]; its result is read with Int: 0 if a key exists.
func (b *Batch) MSetIfAbsent(values map[string][]byte) {
	if len(values) == 0 {
		b.addResult(1)
		return
	}
	b.add(newRequest("MSETNX", pairs(values)...), nil)
}

// SetRange adds [Client.SetRange]; its result is read with Int.
func (b *Batch) SetRange(key string, offset int64, part []byte) {
	b.add(newRequest("SETRANGE", key, number(offset), string(part)), nil)
}

// SetBit adds [Client.SetBit]; its result is read with Int.
func (b *Batch) SetBit(key string, offset int64, on bool) {
	value := "0"
	if on {
		value = "1"
	}
	b.add(newRequest("SETBIT", key, number(offset), value), nil)
}

// Append adds [Client.Append]; its result is read with Int.
func (b *Batch) Append(key string, value []byte) {
	b.add(newRequest("APPEND", key, string(value)), nil)
}

// Incr adds [Client.Incr]; its result is read with Int.
func (b *Batch) Incr(key string) {
	b.add(newRequest("INCR", key), nil)
}

// IncrBy adds [Client.IncrBy]; its result is read with Int.
func (b *Batch) IncrBy(key string, delta int64) {
	b.add(newRequest("INCRBY", key, number(delta)), nil)
}

// IncrByFloat adds [Client.IncrByFloat]; its result is read with Bytes.
func (b *Batch) IncrByFloat(key string, delta float64) {
	b.add(newRequest("INCRBYFLOAT", key, strconv.FormatFloat(delta, 'f', -1, 64)), nil)
}

// Delete adds [Client.Delete]; its result is read with Int.
func (b *Batch) Delete(keys ...string) {
	b.addIfAny("DEL", slices.Clone(keys)) // the caller may use the slice again before Run
}

// GetDelete adds [Client.GetDelete]; its result is read with Bytes.
func (b *Batch) GetDelete(key string) {
	b.add(newRequest("GETDEL", key), nil)
}

// DeleteIfEquals adds [Client.DeleteIfEquals]; its result is read with Int: 0 if the value differs.
func (b *Batch) DeleteIfEquals(key string, expected []byte) {
	b.add(newRequest("DELEX", key, "IFEQ", string(expected)), nil)
}

// DeleteIfRevision adds [Client.DeleteIfRevision]; its result is read with Int: 0 if the key was
// written.
func (b *Batch) DeleteIfRevision(key string, revision int64) {
	b.add(newRequest("DELEX", key, "IFREV", number(revision)), checkRevision(revision))
}

// Rename adds [Client.Rename]; its result is read with OK. A missing key is a *ServerError.
func (b *Batch) Rename(key, to string) {
	b.add(newRequest("RENAME", key, to), nil)
}

// RenameIfAbsent adds [Client.RenameIfAbsent]; its result is read with Int: 0 if the name is taken.
func (b *Batch) RenameIfAbsent(key, to string) {
	b.add(newRequest("RENAMENX", key, to), nil)
}

// Copy adds [Client.Copy]; its result is read with Int: 0 when there is no such key.
func (b *Batch) Copy(key, to string) {
	b.add(newRequest("COPY", key, to, "REPLACE"), nil)
}

// Expire adds [Client.Expire]; its result is read with Int: 0 when there is no such key.
func (b *Batch) Expire(key string, ttl time.Duration) {
	ms, err := milliseconds(ttl)
	b.add(newRequest("PEXPIRE", key, ms), err)
}

// ExpireAt adds [Client.ExpireAt]; its result is read with Int: 0 when there is no such key.
func (b *Batch) ExpireAt(key string, when time.Time) {
	b.add(newRequest("PEXPIREAT", key, number(when.UnixMilli())), nil)
}

// GetExpire adds [Client.GetExpire]; its result is read with Bytes.
func (b *Batch) GetExpire(key string, ttl time.Duration) {
	if ttl == NoTTL {
		b.add(newRequest("GETEX", key, "PERSIST"), nil)
		return
	}
	ms, err := milliseconds(ttl)
	b.add(newRequest("GETEX", key, "PX", ms), err)
}

// Persist adds [Client.Persist]; its result is read with Int.
func (b *Batch) Persist(key string) {
	b.add(newRequest("PERSIST", key), nil)
}

// HSet adds [Client.HSet]; its result is read with Int.
func (b *Batch) HSet(key string, fields map[string][]byte) {
	b.change("HSET", key, pairs(fields))
}

// HDel adds [Client.HDel]; its result is read with Int.
func (b *Batch) HDel(key string, fields ...string) {
	b.change("HDEL", key, fields)
}

// HIncrBy adds [Client.HIncrBy]; its result is read with Int.
func (b *Batch) HIncrBy(key, field string, delta int64) {
	b.add(newRequest("HINCRBY", key, field, number(delta)), nil)
}

// RPush adds [Client.RPush]; its result is read with Int.
func (b *Batch) RPush(key string, elements ...[]byte) {
	b.push("RPUSH", key, elements)
}

// LPush adds [Client.LPush]; its result is read with Int.
func (b *Batch) LPush(key string, elements ...[]byte) {
	b.push("LPUSH", key, elements)
}

// LPop adds [Client.LPop]; its result is read with Bytes.
func (b *Batch) LPop(key string) {
	b.add(newRequest("LPOP", key), nil)
}

// RPop adds [Client.RPop]; its result is read with Bytes.
func (b *Batch) RPop(key string) {
	b.add(newRequest("RPOP", key), nil)
}

// LRem adds [Client.LRem]; its result is read with Int.
func (b *Batch) LRem(key string, count int64, element []byte) {
	b.add(newRequest("LREM", key, number(count), string(element)), nil)
}

// SAdd adds [Client.SAdd]; its result is read with Int.
func (b *Batch) SAdd(key string, members ...string) {
	b.change("SADD", key, members)
}

// SRem adds [Client.SRem]; its result is read with Int.
func (b *Batch) SRem(key string, members ...string) {
	b.change("SREM", key, members)
}

// ZAdd adds [Client.ZAdd]; its result is read with Int.
func (b *Batch) ZAdd(key string, members ...Scored) {
	args := make([]string, 0, 2*len(members))
	for _, m := range members {
		args = append(args, decimal(m.Score), m.Member)
	}
	b.change("ZADD", key, args)
}

// ZIncrBy adds [Client.ZIncrBy]; the Value of its result is a float64.
func (b *Batch) ZIncrBy(key, member string, delta float64) {
	b.add(newRequest("ZINCRBY", key, decimal(delta), member), nil)
}

// ZRem adds [Client.ZRem]; its result is read with Int.
func (b *Batch) ZRem(key string, members ...string) {
	b.change("ZREM", key, members)
}

// ZPopMin adds [Client.ZPopMin]; the Value of its result is as in Do, for ZPOPMIN key 1.
func (b *Batch) ZPopMin(key string) {
	b.add(newRequest("ZPOPMIN", key, "1"), nil)
}

// XAdd adds [Client.XAdd]; its result is read with Bytes.
func (b *Batch) XAdd(key string, fields map[string][]byte) {
	b.add(newRequest("XADD", append([]string{key, "*"}, pairs(fields)...)...), nil)
}

// XTrim adds [Client.XTrim]; its result is read with Int.
func (b *Batch) XTrim(key string, keep int64) {
	b.add(newRequest("XTRIM", key, "MAXLEN", number(keep)), nil)
}

func (b *Batch) push(name, key string, elements [][]byte) {
	if len(elements) == 0 {
		b.add(newRequest("LLEN", key), nil)
		return
	}
	args := make([]string, len(elements))
	for i, element := range elements {
		args[i] = string(element)
	}
	b.change(name, key, args)
}

// change adds a command that adds or removes members, unless there are none.
func (b *Batch) change(name, key string, members []string) {
	if len(members) > 0 {
		members = append([]string{key}, members...)
	}
	b.addIfAny(name, members)
}

// addIfAny adds a command, or the result 0 if it has no arguments.
func (b *Batch) addIfAny(name string, args []string) {
	if len(args) == 0 {
		b.addResult(0)
		return
	}
	b.add(newRequest(name, args...), nil)
}

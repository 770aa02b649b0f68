package client

// The reads of a Client are written here, so that transactions have the same ones.

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

// A Snapshot reads keys for a transaction; see [Client.Transact]. All its reads show one state of
// the cluster, changed by the commands that the transaction has added to its Batch so far.
//
// After an error other than ErrNotFound or a *ServerError, the transaction's function should
// return. Transact runs it again if that can help. A Snapshot must not be used concurrently, nor
// after the function has returned.
type Snapshot struct {
	tx *transaction

	// Without a transaction, each read is a call of client.
	client *Client
	ctx    context.Context
}

// latest returns a Snapshot whose reads are calls of their own.
func (c *Client) latest(ctx context.Context) *Snapshot { return &Snapshot{client: c, ctx: ctx} }

func (s *Snapshot) read(r request) Result {
	if s.tx != nil {
		return s.tx.read(r)
	}
	return s.client.one(s.ctx, r)
}

// Do sends any command that only reads, with arguments as in [Client.Do]. That includes EVAL_RO and
// FCALL_RO. The node refuses commands that list or count keys, such as SCAN, because it could not
// tell whether their answer still holds at the commit.
func (s *Snapshot) Do(args ...any) Result {
	r, err := parse(args)
	if err != nil {
		return Result{Err: err}
	}
	if r.writes() {
		return Result{Err: fmt.Errorf("client: Snapshot.Do takes only reads, and %s is not known as one: add it to the Batch", r.name)}
	}
	result := s.read(r)
	result.Value = export(result.Value)
	return result
}

// Get is [Client.Get] in the transaction.
func (s *Snapshot) Get(key string) ([]byte, error) {
	return s.read(newRequest("GET", key)).Bytes()
}

// GetRevision is [Client.GetRevision] in the transaction.
func (s *Snapshot) GetRevision(key string) (value []byte, revision int64, err error) {
	result := s.read(newRequest("GETREV", key))
	if result.Err != nil {
		return nil, 0, result.Err
	}
	if pair, ok := result.Value.([]any); ok && len(pair) == 2 {
		revision, ok = pair[1].(int64)
		if ok {
			value, err = Result{Value: pair[0]}.Bytes()
			return value, revision, err
		}
	}
	return nil, 0, fmt.Errorf("client: unexpected answer to GETREV: %.100v", result.Value)
}

// GetRange is [Client.GetRange] in the transaction.
func (s *Snapshot) GetRange(key string, start, end int64) ([]byte, error) {
	return s.read(newRequest("GETRANGE", key, number(start), number(end))).Bytes()
}

// MGet is [Client.MGet] in the transaction.
func (s *Snapshot) MGet(keys ...string) ([][]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	return s.read(newRequest("MGET", keys...)).values(len(keys))
}

// Exists is [Client.Exists] in the transaction.
func (s *Snapshot) Exists(keys ...string) (int64, error) {
	if len(keys) == 0 {
		return 0, nil
	}
	return s.read(newRequest("EXISTS", keys...)).Int()
}

// StrLen is [Client.StrLen] in the transaction.
func (s *Snapshot) StrLen(key string) (int64, error) {
	return s.read(newRequest("STRLEN", key)).Int()
}

// GetBit is [Client.GetBit] in the transaction.
func (s *Snapshot) GetBit(key string, offset int64) (bool, error) {
	bit, err := s.read(newRequest("GETBIT", key, number(offset))).Int()
	return bit == 1, err
}

// BitCount is [Client.BitCount] in the transaction.
func (s *Snapshot) BitCount(key string) (int64, error) {
	return s.read(newRequest("BITCOUNT", key)).Int()
}

// TTL is [Client.TTL] in the transaction.
func (s *Snapshot) TTL(key string) (time.Duration, error) {
	ms, err := s.read(newRequest("PTTL", key)).Int()
	switch {
	case err != nil:
		return 0, err
	case ms == -2:
		return 0, ErrNotFound
	case ms < 0:
		return NoTTL, nil
	default:
		return time.Duration(min(ms, int64(maxTTL/time.Millisecond))) * time.Millisecond, nil
	}
}

// HGet is [Client.HGet] in the transaction.
func (s *Snapshot) HGet(key, field string) ([]byte, error) {
	return s.read(newRequest("HGET", key, field)).Bytes()
}

// HGetAll is [Client.HGetAll] in the transaction.
func (s *Snapshot) HGetAll(key string) (map[string][]byte, error) {
	result := s.read(newRequest("HGETALL", key))
	answer, ok := result.Value.(map[any]any)
	fields := make(map[string][]byte, len(answer))
	for name, value := range answer {
		field, isText := name.(string)
		bytes, isBytes := value.([]byte)
		fields[field] = bytes
		ok = ok && isText && isBytes
	}
	return parsed(fields, ok, result)
}

// HLen is [Client.HLen] in the transaction.
func (s *Snapshot) HLen(key string) (int64, error) {
	return s.read(newRequest("HLEN", key)).Int()
}

// LRange is [Client.LRange] in the transaction.
func (s *Snapshot) LRange(key string, start, stop int64) ([][]byte, error) {
	return s.read(newRequest("LRANGE", key, number(start), number(stop))).list()
}

// LLen is [Client.LLen] in the transaction.
func (s *Snapshot) LLen(key string) (int64, error) {
	return s.read(newRequest("LLEN", key)).Int()
}

// SIsMember is [Client.SIsMember] in the transaction.
func (s *Snapshot) SIsMember(key, member string) (bool, error) {
	n, err := s.read(newRequest("SISMEMBER", key, member)).Int()
	return n == 1, err
}

// SMembers is [Client.SMembers] in the transaction.
func (s *Snapshot) SMembers(key string) ([]string, error) {
	values, err := s.read(newRequest("SMEMBERS", key)).list()
	var members []string
	for _, value := range values {
		members = append(members, string(value))
	}
	return members, err
}

// SCard is [Client.SCard] in the transaction.
func (s *Snapshot) SCard(key string) (int64, error) {
	return s.read(newRequest("SCARD", key)).Int()
}

// ZScore is [Client.ZScore] in the transaction.
func (s *Snapshot) ZScore(key, member string) (float64, error) {
	return s.read(newRequest("ZSCORE", key, member)).score()
}

// ZRange is [Client.ZRange] in the transaction.
func (s *Snapshot) ZRange(key string, start, stop int64) ([]Scored, error) {
	return s.read(newRequest("ZRANGE", key, number(start), number(stop), "WITHSCORES")).scored()
}

// ZRangeByScore is [Client.ZRangeByScore] in the transaction.
func (s *Snapshot) ZRangeByScore(key string, low, high float64, limit int) ([]Scored, error) {
	r := newRequest("ZRANGEBYSCORE", key, decimal(low), decimal(high), "WITHSCORES")
	if limit > 0 {
		r.args = append(r.args, "LIMIT", "0", strconv.Itoa(limit))
	}
	return s.read(r).scored()
}

// ZCard is [Client.ZCard] in the transaction.
func (s *Snapshot) ZCard(key string) (int64, error) {
	return s.read(newRequest("ZCARD", key)).Int()
}

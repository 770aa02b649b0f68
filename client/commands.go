package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"time"
)

// NoTTL is what TTL returns for a key that does not expire.
const NoTTL time.Duration = -1

// scanCount is how many keys Scan asks for at a time.
const scanCount = 500

// Get returns the value of a key. ErrNotFound means that the key does not exist.
func (c *Client) Get(ctx context.Context, key string) ([]byte, error) {
	return c.latest(ctx).Get(key)
}

// GetRevision is Get, and also returns a revision. Given the revision, IfRevision and
// DeleteIfRevision notice any later write to the key, even one that did not change the value. A key
// that does not exist has the revision 0.
func (c *Client) GetRevision(ctx context.Context, key string) (value []byte, revision int64, err error) {
	return c.latest(ctx).GetRevision(key)
}

// GetRange returns a part of a value: the bytes start to end, both included. Negative positions
// count from the end: -1 is the last byte. A key that does not exist counts as an empty value.
func (c *Client) GetRange(ctx context.Context, key string, start, end int64) ([]byte, error) {
	return c.latest(ctx).GetRange(key, start, end)
}

// GetDelete deletes a key and returns the value that it had. ErrNotFound means that the key did not
// exist.
func (c *Client) GetDelete(ctx context.Context, key string) ([]byte, error) {
	return c.write(ctx, func(b *Batch) { b.GetDelete(key) }).Bytes()
}

// GetExpire returns the value of a key and makes the key expire after ttl; NoTTL removes the
// expiry.
func (c *Client) GetExpire(ctx context.Context, key string, ttl time.Duration) ([]byte, error) {
	return c.write(ctx, func(b *Batch) { b.GetExpire(key, ttl) }).Bytes()
}

// Set sets the value of a key. By default the key does not expire. If a condition does not hold,
// Set returns ErrConditionFailed.
func (c *Client) Set(ctx context.Context, key string, value []byte, opts ...SetOption) error {
	r, err := newSet(key, value, opts)
	if err != nil {
		return err
	}
	if len(opts) > 0 {
		r = r.asRenewal(ctx)
	}
	return c.one(ctx, r).OK()
}

// Swap sets the value of a key and returns the previous value. If the key did not exist, Swap sets
// the value and returns ErrNotFound.
func (c *Client) Swap(ctx context.Context, key string, value []byte, opts ...SetOption) ([]byte, error) {
	return c.write(ctx, func(b *Batch) { b.Swap(key, value, opts...) }).Bytes()
}

// SetRange overwrites the bytes of a value from an offset on, and returns the new length of the
// value. If the offset is beyond the end, zeros fill the gap.
func (c *Client) SetRange(ctx context.Context, key string, offset int64, part []byte) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.SetRange(key, offset, part) }).Int()
}

// StrLen returns the length of a value in bytes, 0 when there is no such key.
func (c *Client) StrLen(ctx context.Context, key string) (int64, error) {
	return c.latest(ctx).StrLen(key)
}

// GetBit returns a bit of a value. Bit 0 is the highest bit of the first byte. Bits after the end
// are 0.
func (c *Client) GetBit(ctx context.Context, key string, offset int64) (bool, error) {
	return c.latest(ctx).GetBit(key, offset)
}

// SetBit sets a bit of a value and returns the old bit.
func (c *Client) SetBit(ctx context.Context, key string, offset int64, on bool) (bool, error) {
	before, err := c.write(ctx, func(b *Batch) { b.SetBit(key, offset, on) }).Int()
	return before == 1, err
}

// BitCount returns how many bits of a value are 1.
func (c *Client) BitCount(ctx context.Context, key string) (int64, error) {
	return c.latest(ctx).BitCount(key)
}

// Delete deletes keys and returns how many of them existed.
func (c *Client) Delete(ctx context.Context, keys ...string) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.Delete(keys...) }).Int()
}

// DeleteIfEquals deletes a key if its value is the expected one; otherwise it returns
// ErrConditionFailed.
func (c *Client) DeleteIfEquals(ctx context.Context, key string, expected []byte) error {
	return c.write(ctx, func(b *Batch) { b.DeleteIfEquals(key, expected) }).effect(ErrConditionFailed)
}

// DeleteIfRevision deletes a key if nobody has written it since GetRevision returned this revision;
// otherwise it returns ErrConditionFailed.
func (c *Client) DeleteIfRevision(ctx context.Context, key string, revision int64) error {
	return c.write(ctx, func(b *Batch) { b.DeleteIfRevision(key, revision) }).effect(ErrConditionFailed)
}

// Exists returns how many of the keys exist; a key that is named twice counts twice.
func (c *Client) Exists(ctx context.Context, keys ...string) (int64, error) {
	return c.latest(ctx).Exists(keys...)
}

// Rename gives a key a new name. It replaces any other key of that name. ErrNotFound means that no
// key has the old name.
func (c *Client) Rename(ctx context.Context, key, to string) error {
	return missing(c.write(ctx, func(b *Batch) { b.Rename(key, to) }).Err)
}

// RenameIfAbsent gives a key a new name. If another key has the new name already, RenameIfAbsent
// returns ErrConditionFailed.
func (c *Client) RenameIfAbsent(ctx context.Context, key, to string) error {
	return missing(c.write(ctx, func(b *Batch) { b.RenameIfAbsent(key, to) }).effect(ErrConditionFailed))
}

// missing turns the answer "no such key" into ErrNotFound.
func missing(err error) error {
	if refused, ok := errors.AsType[*ServerError](err); ok && refused.Text == "ERR no such key" {
		return ErrNotFound
	}
	return err
}

// Copy copies the value and the expiry of a key to another key, and replaces any value there.
// ErrNotFound means that the first key does not exist.
func (c *Client) Copy(ctx context.Context, key, to string) error {
	return c.write(ctx, func(b *Batch) { b.Copy(key, to) }).effect(ErrNotFound)
}

// Incr adds 1 to the number under a key and returns the sum. A missing key counts as 0.
func (c *Client) Incr(ctx context.Context, key string) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.Incr(key) }).Int()
}

// IncrBy adds delta, which may be negative, to the number under a key and returns the sum.
func (c *Client) IncrBy(ctx context.Context, key string, delta int64) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.IncrBy(key, delta) }).Int()
}

// IncrByFloat adds delta to the decimal number under a key and returns the sum.
func (c *Client) IncrByFloat(ctx context.Context, key string, delta float64) (float64, error) {
	sum, err := c.write(ctx, func(b *Batch) { b.IncrByFloat(key, delta) }).Bytes()
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(string(sum), 64)
}

// Append appends to the value of a key and returns the new length in bytes.
func (c *Client) Append(ctx context.Context, key string, value []byte) (int64, error) {
	return c.write(ctx, func(b *Batch) { b.Append(key, value) }).Int()
}

// Expire makes a key expire after ttl, which must be at least 1 ms. ErrNotFound means that there is
// no such key.
func (c *Client) Expire(ctx context.Context, key string, ttl time.Duration) error {
	return c.write(ctx, func(b *Batch) { b.Expire(key, ttl) }).effect(ErrNotFound)
}

// ExpireAt makes a key expire at a time by the cluster's clock; see Time. ErrNotFound means that
// there is no such key.
func (c *Client) ExpireAt(ctx context.Context, key string, when time.Time) error {
	return c.write(ctx, func(b *Batch) { b.ExpireAt(key, when) }).effect(ErrNotFound)
}

// TTL returns how long a key has to live: NoTTL when it does not expire, ErrNotFound when there is
// no such key.
func (c *Client) TTL(ctx context.Context, key string) (time.Duration, error) {
	return c.latest(ctx).TTL(key)
}

// Persist removes the expiry of a key. It reports false when the key does not exist or has no
// expiry.
func (c *Client) Persist(ctx context.Context, key string) (bool, error) {
	done, err := c.write(ctx, func(b *Batch) { b.Persist(key) }).Int()
	return done == 1, err
}

// MGet returns the values that the keys had at one moment, in the order of the keys. The value of a
// key that does not exist is nil.
func (c *Client) MGet(ctx context.Context, keys ...string) ([][]byte, error) {
	return c.latest(ctx).MGet(keys...)
}

// MSet sets several keys together: all of them or none.
func (c *Client) MSet(ctx context.Context, values map[string][]byte) error {
	return c.write(ctx, func(b *Batch) { b.MSet(values) }).OK()
}

// MSetIfAbsent sets several keys together if none of them exists; otherwise it returns
// ErrConditionFailed and sets none.
func (c *Client) MSetIfAbsent(ctx context.Context, values map[string][]byte) error {
	return c.write(ctx, func(b *Batch) { b.MSetIfAbsent(values) }).effect(ErrConditionFailed)
}

func pairs(values map[string][]byte) []string {
	args := make([]string, 0, 2*len(values))
	for _, key := range slices.Sorted(maps.Keys(values)) {
		args = append(args, key, string(values[key]))
	}
	return args
}

// Scan yields the keys that match a pattern, as in KEYS; "" matches all. A key that is created or
// deleted during the scan may be missing. Any key may come twice. An error ends the scan.
func (c *Client) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for cursor := "0"; ; {
			keys, next, err := c.scanPage(ctx, cursor, match)
			if err != nil {
				yield("", err)
				return
			}
			for _, key := range keys {
				if !yield(string(key), nil) {
					return
				}
			}
			if next == "0" {
				return
			}
			cursor = next
		}
	}
}

func (c *Client) scanPage(ctx context.Context, cursor, match string) (keys [][]byte, next string, err error) {
	r := newRequest("SCAN", cursor, "COUNT", strconv.Itoa(scanCount))
	if match != "" {
		r.args = append(r.args, "MATCH", match)
	}
	result := c.one(ctx, r)
	if result.Err != nil {
		return nil, "", result.Err
	}
	if page, ok := result.Value.([]any); ok && len(page) == 2 {
		position, wrong := Result{Value: page[0]}.Bytes()
		list, _ := page[1].([]any)
		keys, err = (Result{Value: page[1]}).values(len(list))
		if err == nil && wrong == nil {
			return keys, string(position), nil
		}
	}
	return nil, "", fmt.Errorf("client: unexpected answer to SCAN: %.100v", result.Value)
}

// Time returns the time by the cluster's clock, which decides when keys expire.
func (c *Client) Time(ctx context.Context) (time.Time, error) {
	result := c.one(ctx, newRequest("TIME"))
	parts, err := result.values(2)
	if err != nil {
		return time.Time{}, err
	}
	seconds, err := strconv.ParseInt(string(parts[0]), 10, 64)
	micros, wrong := strconv.ParseInt(string(parts[1]), 10, 64)
	err = errors.Join(err, wrong)
	if err != nil {
		return time.Time{}, fmt.Errorf("client: unexpected answer to TIME: %w", err)
	}
	return time.Unix(seconds, micros*1000), nil
}

// Len returns how many keys there are.
func (c *Client) Len(ctx context.Context) (int64, error) {
	return c.one(ctx, newRequest("DBSIZE")).Int()
}

// Flush deletes all keys of all databases; or, if Options.Database is not 0, only of that one.
func (c *Client) Flush(ctx context.Context) error {
	if c.opts.Database != 0 {
		return c.one(ctx, newRequest("FLUSHDB")).OK()
	}
	return c.one(ctx, newRequest("FLUSHALL")).OK()
}

// Ping returns nil when a node answers, even if the cluster has no leader.
func (c *Client) Ping(ctx context.Context) error {
	return c.one(ctx, newRequest("PING")).Err
}

// Do sends any command. The answer is nil, string, int64, float64, bool, []any or map[any]any.
// Arguments may be string, []byte, int, int64, uint64 and float64. Do treats a command that it does
// not know as a write: if the outcome is unknown, the command is not sent again. Do refuses
// commands that change the state of a connection, such as MULTI and SUBSCRIBE.
func (c *Client) Do(ctx context.Context, args ...any) (any, error) {
	r, err := parse(args)
	if err != nil {
		return nil, err
	}
	result := c.one(ctx, r)
	return export(result.Value), result.Err
}

// The method one is the method all for a single request.
func (c *Client) one(ctx context.Context, r request) Result {
	results, _ := c.all(ctx, []request{r}) // the result has the error
	return results[0]
}

// The method all sends requests together, and repeats them as the package comment says. It also
// returns the first error among the results.
func (c *Client) all(ctx context.Context, requests []request) (results []Result, first error) {
	c.settings.apply(requests)
	end := c.core.begin(ctx, requests)
	o := c.operate(ctx)
	defer o.end()
	outcomes := make([]outcome, len(requests))
	e := o.run(requests, outcomes)
	results = make([]Result, len(requests))
	for i := range requests {
		r := conclude(&requests[i], &outcomes[i], &e)
		if requests[i].stale != "" {
			r = c.settings.stale.unwrap(&requests[i], r)
		}
		results[i] = r
		if first == nil {
			first = r.Err
		}
	}
	c.core.end(end, &e, first)
	return results, first
}

func number(n int64) string { return strconv.FormatInt(n, 10) }

// maxTTL is the longest Duration. TTL returns it for keys that live even longer.
const maxTTL = time.Duration(1<<63 - 1)

// milliseconds formats a time to live, rounded up so that no key expires too early. A time below a
// millisecond is probably a number of seconds, and would destroy the value.
func milliseconds(ttl time.Duration) (string, error) {
	if ttl < time.Millisecond {
		return "", fmt.Errorf("client: a time to live of %v: it must be at least 1 ms; a time.Duration counts nanoseconds, so write a minute as time.Minute, not as 60", ttl)
	}
	ms := ttl / time.Millisecond
	if ttl%time.Millisecond > 0 {
		ms++
	}
	return strconv.FormatInt(int64(ms), 10), nil
}

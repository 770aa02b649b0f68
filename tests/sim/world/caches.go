package world

// Clients cache keys with CLIENT TRACKING, while a writer changes these keys in many ways. An
// auditor reads the keys again and again. If it finds another value than a cache has had since
// before that read, the value is stale, and its invalidation is due.

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	// staleTime is how long a node that answers may keep an invalidation back. It takes 2 s to
	// notice that it is cut off, and looks twice a second.
	staleTime = 4 * time.Second
	// cachedHash is the only one of cachedKeys that is no string.
	cachedHash = "cached/hash"
	// fleeting begins the values that have a time to live.
	fleeting = "fleeting"
)

var cachedKeys = []string{"cached/a", "cached/b", "cached/c", "copied/a", "copied/b", cachedHash}

// caches is the program.
type caches struct {
	*program
	database string

	mu      sync.Mutex
	entries map[*cacheEntry]bool // of all caches
}

// cacheEntry is a value in a cache.
type cacheEntry struct {
	key   string
	value any
	stale time.Time // when the auditor found another value, or zero; guarded by caches.mu
}

func cacheWithTracking(p *program) {
	t := &caches{program: p, database: []string{"0", "2", "2"}[rand.IntN(3)], entries: map[*cacheEntry]bool{}}
	p.repeat(200*time.Millisecond, t.writeAndAudit)
	for range 3 {
		p.repeat(time.Second, t.cache)
	}
}

func readOf(key string) []string {
	if key == cachedHash {
		return []string{"HGET", key, "field"}
	}
	return []string{"GET", key}
}

func someString() string { return cachedKeys[rand.IntN(len(cachedKeys)-1)] }

// someChange returns a write. No value is written twice.
func (t *caches) someChange() []string {
	key, value := someString(), strconv.Itoa(rand.Int())
	if t.database != "0" && oneIn(30) {
		return []string{"FLUSHDB"}
	}
	changes := [][]string{
		{"SET", key, value},
		{"SET", key, value},
		{"SET", key, fleeting + value, "PX", strconv.Itoa(200 + rand.IntN(2000))},
		{"MSET", key, value, someString(), value},
		{"APPEND", key, "+"},
		{"DEL", key},
		{"RENAME", key, someString()},
		{"EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", "1", key, value},
		{"HSET", cachedHash, "field", value, "other", value},
		{[]string{"HDEL", "UNLINK"}[rand.IntN(2)], cachedHash, "field"},
	}
	return changes[rand.IntN(len(changes))]
}

// writeAndAudit uses one node until that fails.
func (t *caches) writeAndAudit() {
	c, err := dialPushes(t.desk.asOperator(), t.anyMachine()) // for FLUSHDB
	if err != nil {
		return
	}
	defer c.close()
	_, err = c.do("SELECT", t.database)
	for n := 0; n < 20 && err == nil && !t.ending.Load(); n++ {
		time.Sleep(upTo(2 * time.Second))
		if _, err = c.do(t.someChange()...); err == nil || strings.HasPrefix(err.Error(), "ERR no such key") {
			err = t.audit(c)
		}
	}
}

func (t *caches) audit(c *pushConn) error {
	t.mu.Lock()
	entries := slices.Collect(maps.Keys(t.entries))
	t.mu.Unlock()
	reply, err := c.do(append([]string{"MGET"}, cachedKeys...)...)
	values, _ := reply.([]any) // nil after an error
	if len(values) != len(cachedKeys) {
		return fmt.Errorf("MGET: %v %w", reply, err)
	}
	if values[len(values)-1], err = c.do(readOf(cachedHash)...); err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range entries {
		if e.stale.IsZero() && e.value != values[slices.Index(cachedKeys, e.key)] {
			e.stale = time.Now()
		}
	}
	return nil
}

// cache is one client's cache, which lasts as long as its connections.
type cache struct {
	*caches
	node       *machine
	options    []string
	data, news *pushConn // these differ with REDIRECT
	values     map[string]*cacheEntry
	prompt     time.Time // since then the node has answered each PING at once
}

func (t *caches) cache() {
	c := &cache{caches: t, node: t.anyMachine(), values: map[string]*cacheEntry{}, prompt: time.Now()}
	defer c.invalidate(nil)
	var err error
	if c.data, err = dialPushes(t.net, c.node); err != nil {
		return
	}
	defer c.data.close()
	if c.news = c.data; oneIn(3) {
		if c.news, err = dialPushes(t.net, c.node); err != nil {
			return
		}
		defer c.news.close()
	}
	// A client that only reads stays with a node that is cut off, because no command of it waits.
	writes := oneIn(2)
	err = c.track()
	for end := time.Now().Add(upTo(2 * time.Minute)); err == nil && time.Now().Before(end) && !t.ending.Load(); time.Sleep(upTo(time.Second)) {
		if err = c.fill(); err == nil && writes && oneIn(4) {
			err = c.write()
		}
		if err == nil {
			err = c.ping()
		}
	}
	t.say("ends its cache with %q at %s: %v", c.options, c.node.name, err)
}

func (c *cache) has(option string) bool { return slices.Contains(c.options, option) }

func (c *cache) track() error {
	c.options = [][]string{nil, nil, {"OPTIN"}, {"OPTOUT"}, {"BCAST", "PREFIX", "cached/", "PREFIX", "cop"}}[rand.IntN(5)]
	if oneIn(4) {
		c.options = append(c.options, "NOLOOP")
	}
	c.news.invalidate = c.invalidate
	greeting := []string{"HELLO", "3"}
	if c.news != c.data {
		id, err := c.news.do("CLIENT", "ID")
		if err != nil {
			return err
		}
		if c.options = append(c.options, "REDIRECT", fmt.Sprint(id)); oneIn(2) {
			greeting = []string{"SUBSCRIBE", "__redis__:invalidate"}
		}
	}
	_, err := c.news.do(greeting...)
	if err == nil {
		_, err = c.data.do("SELECT", c.database)
	}
	if err == nil {
		_, err = c.data.do(append([]string{"CLIENT", "TRACKING", "ON"}, c.options...)...)
	}
	return err
}

// invalidate drops some keys, or all if keys is nil.
func (c *cache) invalidate(keys []any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, e := range c.values {
		if keys == nil || slices.Contains(keys, any(key)) {
			if !e.stale.IsZero() {
				c.checked(freshCaches)
			}
			delete(c.values, key)
			delete(c.entries, e)
		}
	}
}

// fill reads the keys that the cache lacks. With REDIRECT, an invalidation may overtake the reply,
// but the client reads it only afterwards.
func (c *cache) fill() error {
	for _, key := range cachedKeys {
		if c.values[key] != nil {
			continue
		}
		if c.has("OPTIN") {
			if _, err := c.data.do("CLIENT", "CACHING", "YES"); err != nil {
				return err
			}
		}
		value, err := c.data.do(readOf(key)...)
		if err != nil {
			return err
		}
		c.values[key] = &cacheEntry{key: key, value: value}
		c.mu.Lock()
		c.entries[c.values[key]] = true
		c.mu.Unlock()
	}
	return nil
}

// staleBefore returns the entries that were known to be stale at a time.
func (c *cache) staleBefore(t time.Time) (stale []*cacheEntry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, key := range cachedKeys {
		if e := c.values[key]; e != nil && !e.stale.IsZero() && e.stale.Before(t) {
			stale = append(stale, e)
		}
	}
	return stale
}

// mayHaveExpired reports whether a value may have ended without a write. Its invalidation follows
// when the leader deletes the key.
func (e *cacheEntry) mayHaveExpired() bool { return strings.HasPrefix(fmt.Sprint(e.value), fleeting) }

// write changes a key. Its invalidation, and those of all earlier writes, leave with the reply. The
// simulated network delivers them together too.
func (c *cache) write() error {
	key, began := someString(), time.Now()
	own := c.values[key]
	if _, err := c.data.do("SET", key, strconv.Itoa(rand.Int())); err != nil {
		return err
	}
	if c.has("NOLOOP") {
		c.invalidate([]any{key})
	}
	if c.has("NOLOOP") || c.has("REDIRECT") {
		return nil
	}
	for c.data.in.Buffered() > 0 {
		if _, _, err := c.data.next(); err != nil {
			return err
		}
	}
	if c.checked(freshCaches); own != nil && c.values[key] == own {
		c.object(freshCaches, "%s has acknowledged the client's own write of %s, and has not invalidated it; options %q", c.node.name, key, c.options)
	}
	for _, e := range c.staleBefore(began) {
		if !e.mayHaveExpired() {
			c.object(freshCaches, "%s has invalidated a later write, but not %s = %v; options %q", c.node.name, e.key, e.value, c.options)
		}
	}
	return nil
}

// ping reads the invalidations that have come. A node that is frozen, or that the client cannot
// reach, cannot send any, so only the time counts in which it answers at once.
func (c *cache) ping() error {
	began := time.Now()
	for _, conn := range slices.Compact([]*pushConn{c.data, c.news}) {
		if _, err := conn.do("PING"); err != nil {
			return err
		}
	}
	if c.data.delayed.After(c.prompt) || c.news.delayed.After(c.prompt) {
		c.prompt = time.Now()
	}
	for _, e := range c.staleBefore(began.Add(-staleTime)) {
		// Keys are deleted late while no write is possible.
		if began.Sub(c.prompt) < staleTime || e.mayHaveExpired() && c.lookBack(staleTime+2*time.Second, allNodes).outage > 0 {
			c.excused(freshCaches)
			continue
		}
		c.object(freshCaches, "%s answers, but has not invalidated %s = %v for %v; options %q", c.node.name, e.key, e.value, staleTime, c.options)
		return errors.New("the cache is stale")
	}
	return nil
}

// pushConn is a connection in RESP2 or RESP3 on which invalidations may come between the replies.
type pushConn struct {
	conn       net.Conn
	in         *bufio.Reader
	invalidate func(keys []any)
	delayed    time.Time // when the last reply came that had taken long
}

func dialPushes(from dialer, m *machine) (c *pushConn, err error) {
	c = &pushConn{invalidate: func([]any) {}}
	c.conn, err = from.dialRedis(m.at(respPort), 10*time.Second)
	c.in = bufio.NewReader(c.conn)
	return c, err
}

func (c *pushConn) close() { _ = c.conn.Close() } // it is given up

// do returns the reply to a command. An error reply is an error.
func (c *pushConn) do(args ...string) (any, error) {
	began := time.Now()
	err := c.conn.SetDeadline(began.Add(10 * time.Second))
	if err == nil {
		_, err = c.conn.Write(harness.Encode(args...))
	}
	var reply any
	for isReply := false; err == nil && !isReply; {
		reply, isReply, err = c.next()
	}
	if time.Since(began) > 250*time.Millisecond {
		c.delayed = time.Now()
	}
	return reply, err
}

// next reads a reply, or passes an invalidation on.
func (c *pushConn) next() (reply any, isReply bool, err error) {
	reply, err = c.read()
	switch list, _ := reply.([]any); {
	case err != nil:
		return nil, false, err
	case len(list) == 2 && list[0] == "invalidate", len(list) == 3 && list[0] == "message":
		keys, _ := list[len(list)-1].([]any) // nil stands for all
		c.invalidate(keys)
		return nil, false, nil
	case len(list) == 2 && list[0] == "tracking-redir-broken":
		return nil, false, errors.New("the connection for the invalidations is closed")
	}
	return reply, true, nil
}

// read returns a list, nil, or a string, which may be the text of a number.
func (c *pushConn) read() (any, error) {
	reply, err := rig.ReadReply(c.in)
	if err != nil {
		return nil, err
	}
	return plainValue(reply)
}

func plainValue(reply rig.Reply) (value any, err error) {
	switch {
	case reply.Kind() == '-':
		return nil, harness.RedisError(reply.Text)
	case reply.IsNil():
		return nil, nil
	case !reply.IsAggregate():
		return reply.Text, nil
	}
	list := make([]any, len(reply.Elements))
	for i := 0; i < len(list) && err == nil; i++ {
		list[i], err = plainValue(reply.Elements[i])
	}
	return list, err
}

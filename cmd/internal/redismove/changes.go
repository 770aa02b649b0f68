package redismove

// This file learns which keys change in a server, by CLIENT TRACKING. That needs no setting of the
// server, and no right to replicate.

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

const (
	// maxChangedBytes limits the names that wait for a round. Beyond it, all keys are compared
	// again.
	maxChangedBytes = 64 << 20
	// nameOverhead is about what a name takes in a map besides its bytes.
	nameOverhead = 64
)

// changes collects the names of the keys that have changed. A server does not tell their database.
type changes struct {
	conn         *client.Conn
	replyTimeout time.Duration
	excluded     *cli.Exclusions
	channel      string        // for the barrier, if the server is raftcask
	answered     chan struct{} // a PING or a message has come back
	ended        chan struct{} // changes may have been missed, because of err
	err          error

	mu struct {
		sync.Mutex
		names map[string]bool
		bytes int
	}
}

// track reports the changes of keys with a prefix, from now on. The names lack the prefix.
func track(ctx context.Context, server client.Options, prefix string, excluded *cli.Exclusions) (*changes, error) {
	limited, cancel := context.WithTimeout(ctx, server.Timeout)
	defer cancel()
	conn, err := client.Dial(limited, server)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", strings.Join(server.Addrs, ","), err)
	}
	c := &changes{conn: conn, replyTimeout: server.Timeout, excluded: excluded, answered: make(chan struct{}, 1), ended: make(chan struct{})}
	c.mu.names = map[string]bool{}
	if err := c.begin(limited, prefix); err != nil {
		_ = conn.Close() // err is the error that matters
		return nil, fmt.Errorf("%s does not report its changes: %w", conn.Addr(), err)
	}
	go func() {
		defer close(c.ended)
		c.err = fmt.Errorf("changes of %s may be missed: %w", conn.Addr(), c.receive(ctx, prefix))
		_ = conn.Close() // or the server would keep what nobody reads
	}()
	return c, nil
}

func (c *changes) begin(ctx context.Context, prefix string) error {
	hello, err := c.conn.Do(ctx, "HELLO")
	if _, isMap := hello.(map[any]any); !isMap { // in RESP2, a server accepts tracking and reports nothing
		return cmp.Or(err, errors.New("it does not speak RESP3"))
	}
	info, err := c.conn.Do(ctx, "INFO", "server")
	if err != nil {
		return err
	}
	if parseState(fmt.Sprintf("%s", info)).isRaftcask() {
		c.channel = markerName + ":" + rand.Text()
		if _, err := c.conn.Do(ctx, "SUBSCRIBE", c.channel); err != nil {
			return fmt.Errorf("the user needs the channels %s:*: %w", markerName, err)
		}
	}
	args := []string{"TRACKING", "ON", "BCAST"}
	if prefix != "" {
		args = append(args, "PREFIX", prefix)
	}
	_, err = c.conn.Do(ctx, "CLIENT", args...)
	return err
}

func (c *changes) receive(ctx context.Context, prefix string) error {
	for {
		reply, err := c.conn.Receive(ctx)
		if err != nil {
			return err
		}
		switch kind, _ := at(reply, 0).([]byte); {
		case string(kind) == "invalidate" && at(reply, 1) == nil:
			return errors.New("it has flushed a database, or lost track")
		case string(kind) == "invalidate":
			added := c.add(list(at(reply, 1)), prefix)
			if !added {
				return errors.New("its keys change faster than they can be copied")
			}
		case string(kind) == "message", reply == "PONG":
			select {
			case c.answered <- struct{}{}:
			default: // nobody has asked
			}
		}
	}
}

func (c *changes) add(names []any, prefix string) (fits bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, item := range names {
		stored, _ := item.([]byte)
		if name := strings.TrimPrefix(string(stored), prefix); !c.mu.names[name] && name != markerName && !c.excluded.Match(name) {
			c.mu.names[name], c.mu.bytes = true, c.mu.bytes+len(name)+nameOverhead
		}
	}
	return c.mu.bytes <= maxChangedBytes
}

// take returns the keys that have changed since the last call. A key must be read after this call:
// then any later change brings its name again. If all is set, no change is left on its way.
func (c *changes) take(ctx context.Context, all bool) (map[string]bool, error) {
	steps := [][]string{{"PING"}}
	switch {
	case all && c.channel != "": // a message has its place in the log, behind all acknowledged writes
		steps = [][]string{{"PUBLISH", c.channel, ""}}
	case all: // Redis sends the names at the end of a turn of its loop, so before the second answer
		steps = append(steps, steps[0])
	}
	for _, step := range steps {
		if err := c.ask(ctx, step); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	names := c.mu.names
	c.mu.names, c.mu.bytes = map[string]bool{}, 0
	return names, nil
}

func (c *changes) ask(ctx context.Context, words []string) error {
	_ = c.conn.Send(ctx, words[0], words[1:]...) // a failure closes the connection, which ends receive
	select {
	case <-c.answered:
		return nil
	case <-c.ended:
		return c.err
	case <-time.After(c.replyTimeout):
		return fmt.Errorf("%s has not answered for %v", c.conn.Addr(), c.replyTimeout)
	}
}

func (c *changes) close() {
	_ = c.conn.Close() // nothing more is needed from it
	<-c.ended
}

// streams notices what Redis does not report: changes of consumer groups, and XSETID. It is the one
// part of a move that grows with the data, by the name of each stream.
type streams struct {
	seed maphash.Seed
	used string // see usage; from before the last look at all streams

	mu     sync.Mutex
	prints map[place]uint64 // each was taken before the stream was copied or compared
}

// look takes the fingerprints of some streams, and returns those whose fingerprint is new. The
// caller must copy or compare them afterwards.
func (s *streams) look(ctx context.Context, p *pair, places []place) (changed []place, err error) {
	var commands []command
	for _, at := range places {
		commands = append(commands, command{"XINFO", "STREAM", at.name, "FULL", "COUNT", 1})
	}
	answers, err := p.from(ctx, commands...)
	if err != nil || len(places) == 0 {
		return nil, err
	}
	time.Sleep(time.Millisecond) // some claims change only the time at which a consumer was seen
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, at := range places {
		if sum := maphash.String(s.seed, fmt.Sprint(answers[i].Value)); sum != s.prints[at] {
			s.prints[at], changed = sum, append(changed, at)
		}
	}
	return changed, nil
}

func (s *streams) forget(at place) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.prints, at)
}

func (s *streams) all() []place {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.prints))
}

// usage is a text that changes when a server runs certain commands whose effects it does not
// report.
type usage struct {
	swaps  string
	groups string // "" if the server does not count commands
}

// reported has the commands on streams that change nothing, or whose changes a server reports.
var reported = []string{"xadd", "xdel", "xtrim", "xinfo", "xlen", "xpending", "xrange", "xread", "xrevrange"}

// add reads the answer of one server to INFO commandstats.
func (u *usage) add(stats state) {
	if _, counts := stats["cmdstat_info"]; counts {
		u.groups += ";"
	}
	for _, field := range slices.Sorted(maps.Keys(stats)) {
		name, _, _ := strings.Cut(strings.TrimPrefix(field, "cmdstat_"), "|")
		if name == "swapdb" {
			u.swaps += stats[field]
		} else if strings.HasPrefix(name, "x") && !slices.Contains(reported, name) {
			u.groups += field + stats[field]
		}
	}
}

// undone has the keys that differed after the target had reported them. Usually the source has
// changed them again, and reports that. Otherwise somebody else has written to the target.
type undone struct {
	mu    sync.Mutex
	names map[string]time.Time
	found bool // once is enough for a warning
}

// reportTime is how long a report of the source may take before undone blames a writer.
const reportTime = 3 * time.Second

func (u *undone) add(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.names == nil {
		u.names = map[string]time.Time{}
	}
	if !u.found && u.names[name].IsZero() {
		u.names[name] = time.Now()
	}
}

// unexplained takes the source's latest reports, and returns a key that none has explained.
func (u *undone) unexplained(reported map[string]bool) (name string, found bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name, since := range u.names {
		if reported[name] {
			delete(u.names, name)
		} else if time.Since(since) > reportTime {
			u.names, u.found = nil, true
			return name, true
		}
	}
	return "", false
}

package redismove

// This file finds out whether the data of a server can be trusted, before the work and during it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const (
	// maxSilence is how long a replica may hear nothing. A master sends a PING every 10 seconds by
	// default, but a replica calls its link up for a minute without any.
	maxSilence = 15 * time.Second
	// watchPause is the pause between two looks at a replica.
	watchPause = 100 * time.Millisecond

	useTheMaster = "use its master, or, if that is lost, promote the replica with REPLICAOF NO ONE"
)

// state has the fields of INFO. If the server refuses INFO, it has those that HELLO and ROLE give.
type state map[string]string

// refusedInfo is the field of a state that says why INFO has failed.
const refusedInfo = "# refused"

func parseState(info string) state {
	s := state{}
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		s[name] = value
	}
	return s
}

// parseFields reads the value of a field of INFO that is a list, such as keys=1,expires=0.
func parseFields(line string) state {
	s := state{}
	for field := range strings.SplitSeq(line, ",") {
		name, value, _ := strings.Cut(field, "=")
		s[name] = value
	}
	return s
}

// readState returns an error only if the server does not work.
func readState(ctx context.Context, c *redis.Client) (state, error) {
	info, err := c.Info(ctx).Result()
	if err != nil && !isRefusal(err) {
		return nil, err
	}
	s := parseState(info)
	if err != nil {
		s[refusedInfo], _, _ = strings.Cut(err.Error(), repeatsArguments)
	}
	if s["role"] != "" {
		return s, nil
	}
	answers, err := redisServer(c)(ctx, command{"HELLO", 2}, command{"ROLE"})
	if err != nil {
		return nil, err
	}
	// A refusal leaves the fields empty, and doubts names them.
	hello, role := fields(answers[0].Value), answers[1].Value
	s["redis_mode"], s["role"] = cmp.Or(s["redis_mode"], text(hello["mode"])), cmp.Or(text(at(role, 0)), text(hello["role"]))
	if text(at(role, 0)) == "slave" {
		s["master_link_status"], s["slave_repl_offset"] = text(at(role, 3)), strconv.FormatInt(number(at(role, 4)), 10)
	}
	return s, nil
}

// isRaftcask reports whether the server is a node of raftcask. Each of those has all keys, and its
// reads are up to date.
func (s state) isRaftcask() bool { return s["raftcask_version"] != "" }

func (s state) isReplica() bool {
	return s["role"] != "master" && s["role"] != "" && !s.isRaftcask() && !s.isSentinel()
}

func (s state) isSentinel() bool {
	return s["redis_mode"] == "sentinel" || s["server_mode"] == "sentinel" || s["role"] == "sentinel"
}

func (s state) isShard() bool {
	return !s.isRaftcask() && (s["cluster_enabled"] == "1" || s["redis_mode"] == "cluster" || s["server_mode"] == "cluster")
}

func (s state) number(name string) int64 {
	n, _ := strconv.ParseInt(s[name], 10, 64) // 0 if the server lacks the field
	return n
}

// doubts returns what the server has not told about itself.
func (s state) doubts() (doubts []string) {
	switch {
	case s["role"] == "":
		doubts = append(doubts, "whether it is a replica with old data")
	case s.isReplica() && s["master_link_status"] == "":
		doubts = append(doubts, "whether this replica follows its master")
	}
	if s["cluster_enabled"]+s["redis_mode"]+s["server_mode"] == "" {
		doubts = append(doubts, "whether it is one shard of a Redis Cluster")
	}
	return doubts
}

// check returns an error if the server's data may be old or incomplete.
func (s state) check() error {
	switch link := s["master_link_status"]; {
	case s["loading"] == "1" || s["async_loading"] == "1":
		return errors.New("it is loading its data: wait until it has finished")
	case !s.isReplica() || link == "":
	case link != "up" && link != "connected", s["master_sync_in_progress"] == "1":
		return errors.New("it is a replica whose link to its master is down, so its data may be old or missing: " + useTheMaster)
	case s.number("master_last_io_seconds_ago") > int64(maxSilence.Seconds()):
		return errSilent
	}
	return nil
}

var errSilent = fmt.Errorf("it is a replica that has heard nothing from its master for %v, so its data may be old: %s", maxSilence, useTheMaster)

// checkSince is check, but also looks for traces of a restart, a failover or a new synchronization.
func (s state) checkSince(first state) error {
	if err := s.check(); err != nil || first.isRaftcask() {
		return err
	}
	differs := func(name string) bool { return s[name] != first[name] }
	const backlog = "repl_backlog_first_byte_offset" // a full synchronization begins a new backlog
	switch {
	case differs("run_id"):
		return errors.New("it has restarted, or another server has taken its address")
	case differs("role"):
		return errors.New("it has changed between master and replica")
	case !s.isReplica():
	case differs("master_host"), differs("master_port"), differs("master_replid"), differs("master_total_sync_attempts"),
		differs(backlog) && s.number(backlog) > first.number("slave_repl_offset"):
		return errors.New("it is a replica that has had to catch up with its master meanwhile")
	}
	return nil
}

// awaitMaster returns the state of a replica as soon as more has arrived from its master. Until
// then, the link may be dead although the replica calls it up.
func awaitMaster(ctx context.Context, c *redis.Client, first state) (state, error) {
	for began := time.Now(); time.Since(began) <= maxSilence; {
		time.Sleep(watchPause)
		now, err := readState(ctx, c)
		if err == nil {
			err = now.checkSince(first)
		}
		if err != nil || now["slave_repl_offset"] != first["slave_repl_offset"] {
			return now, err
		}
	}
	return nil, errSilent
}

// linkID returns the id of a replica's connection from its master, which changes if the link breaks
// however briefly. It returns "" if the user may not ask; watch then sees only longer breaks.
func linkID(ctx context.Context, c *redis.Client) (string, error) {
	line, err := c.Do(ctx, "CLIENT", "LIST", "TYPE", "master").Text()
	if err != nil && !isRefusal(err) {
		return "", err
	}
	id, _, _ := strings.Cut(line, " ")
	return id, nil
}

// watch looks at a replica until done is closed, and returns the first reason to distrust it.
func (n *node) watch(ctx context.Context, done <-chan struct{}) error {
	c := n.open(0)
	defer func() { _ = c.Close() }() // everything was answered
	for {
		select {
		case <-done:
			return nil
		case <-time.After(watchPause):
		}
		if _, err := n.recheck(ctx, c); err != nil {
			return n.wrap(err)
		}
	}
}

func (n *node) recheck(ctx context.Context, c *redis.Client) (state, error) {
	now, err := readState(ctx, c)
	if err != nil {
		return nil, err
	}
	return now, now.checkSince(n.first)
}

// database is a line of INFO keyspace.
type database struct {
	number  int
	keys    int64
	lasting int64 // keys without a time to live
	// Keys with members that expire. Redis counts its hashes, and Valkey keys of any type.
	volatileHashes, volatileKeys int64

	listed int64 // by SCAN
}

// databases returns the databases that have keys, in order.
func (s state) databases() ([]*database, error) {
	if _, listed := s["# Keyspace"]; !listed {
		return nil, errors.New(cmp.Or(s[refusedInfo], "INFO has no section Keyspace"))
	}
	var all []*database
	for name, line := range s {
		digits, isDB := strings.CutPrefix(name, "db")
		number, err := strconv.Atoi(digits)
		if !isDB || err != nil {
			continue // another field
		}
		counts := parseFields(line)
		keys, err := strconv.ParseInt(counts["keys"], 10, 64)
		if err != nil {
			return nil, fmt.Errorf("INFO says %.100q of database %d", line, number)
		}
		all = append(all, &database{
			number: number, keys: keys, lasting: keys - counts.number("expires"),
			volatileHashes: counts.number("subexpiry"), volatileKeys: counts.number("keys_with_volatile_items"),
		})
	}
	slices.SortFunc(all, func(a, b *database) int { return cmp.Compare(a.number, b.number) })
	return all, nil
}

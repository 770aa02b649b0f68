package redismove

// This file finds the servers of the source: one, or one for each shard of a Redis Cluster.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	commands "github.com/raftcask/raftcask/internal/command"
)

// node is one server of the source.
type node struct {
	options   redis.Options
	first     state       // before the work
	link      string      // see linkID
	databases []*database // those with keys, or the named one
	layout    layout      // of its Redis Cluster, if it is a shard and tells it

	control *redis.Client // in a move, for requests about the server
}

func (n *node) open(database int) *redis.Client {
	options := n.options
	options.DB = database
	if n.first.isShard() && n.first.isReplica() { // otherwise it sends its clients to the master
		options.OnConnect = func(ctx context.Context, c *redis.Conn) error { return c.ReadOnly(ctx).Err() }
	}
	return redis.NewClient(&options)
}

func (n *node) wrap(err error) error { return failureAt(n.options.Addr, err) }

func (n *node) database(number int) *database { return findDatabase(n.databases, number) }

func findDatabase(all []*database, number int) *database {
	if i := slices.IndexFunc(all, func(db *database) bool { return db.number == number }); i >= 0 {
		return all[i]
	}
	return nil
}

// findNodes examines the server of the URL, and the masters of all other shards.
func (s *source) findNodes(ctx context.Context) error {
	given, err := s.addNode(ctx, s.options)
	if err != nil {
		return err
	}
	for _, addr := range given.layout.others {
		other, err := s.addNode(ctx, s.optionsFor(addr))
		if err != nil {
			return fmt.Errorf("%s is one shard of a Redis Cluster, and another one cannot be read: %w", s.options.Addr, err)
		}
		if other.layout.slots != given.layout.slots {
			s.doubt(other, "it does not agree with %s on the shards of the Redis Cluster", s.options.Addr)
		}
	}
	return nil
}

// optionsFor returns the options for another server of the source.
func (s *source) optionsFor(addr string) redis.Options {
	options := s.options
	options.Addr = addr
	if host, _, _ := net.SplitHostPort(addr); options.TLSConfig != nil && // JoinHostPort has made addr
		(net.ParseIP(host) == nil || net.ParseIP(options.TLSConfig.ServerName) != nil) {
		options.TLSConfig = options.TLSConfig.Clone()
		options.TLSConfig.ServerName = host
	}
	return options
}

// findMaster changes the address of a replica into that of its master, and returns the master's
// state. A replica cannot tell whether it has all writes.
func (s *source) findMaster(ctx context.Context) (state, error) {
	const maxChain = 4
	for range maxChain {
		switch now, err := probe(ctx, s.options); {
		case err != nil || !now.isReplica():
			return now, err
		case now.check() != nil || now["master_host"] == "":
			return nil, failureAt(s.options.Addr, cmp.Or(now.check(), errors.New("it is a replica: "+useTheMaster)))
		default:
			s.options = s.optionsFor(net.JoinHostPort(now["master_host"], now["master_port"]))
		}
	}
	return nil, errors.New("the source is a replica of replicas: name their master")
}

// owner returns the server that has a key, if any has it.
func (s *source) owner(name string) *node {
	if len(s.nodes) > 1 {
		slot := commands.KeySlot([]byte(name))
		for _, n := range s.nodes {
			if slices.ContainsFunc(n.layout.own, func(slots [2]int) bool { return slots[0] <= slot && slot <= slots[1] }) {
				return n
			}
		}
	}
	return s.nodes[0]
}

func (s *source) doubt(n *node, format string, a ...any) {
	s.doubts = append(s.doubts, n.wrap(fmt.Errorf(format, a...)))
}

func (s *source) addNode(ctx context.Context, options redis.Options) (*node, error) {
	n := &node{options: options}
	c := n.open(options.DB)
	defer func() { _ = c.Close() }() // everything was answered
	err := n.examine(ctx, c)
	if err == nil {
		err = n.findDatabases(ctx, c, s.named)
	}
	if err == nil && n.first.isShard() {
		n.layout, err = readLayout(ctx, c)
		if isProblem(err) {
			s.doubt(n, "it is one shard of a Redis Cluster, whose other keys may be left out: %v", err)
			err = nil
		}
	}
	if err != nil {
		return nil, n.wrap(err)
	}
	for _, doubt := range n.first.doubts() {
		s.doubt(n, "it does not tell %s: %s", doubt, cmp.Or(n.first[refusedInfo], "INFO lacks the field"))
	}
	s.nodes = append(s.nodes, n)
	return n, nil
}

func (n *node) examine(ctx context.Context, c *redis.Client) (err error) {
	if n.first, err = readState(ctx, c); err != nil {
		return err
	}
	if err := n.first.check(); err != nil || !n.first.isReplica() || n.first["slave_repl_offset"] == "" {
		return err
	}
	n.first, err = awaitMaster(ctx, c, n.first)
	if err == nil {
		n.link, err = linkID(ctx, c)
	}
	return err
}

func (n *node) findDatabases(ctx context.Context, c *redis.Client, named bool) error {
	keys, err := c.DBSize(ctx).Result()
	if err != nil && !isRefusal(err) { // the number only serves the progress, and the check below
		return err
	}
	n.databases, err = n.first.databases()
	if err == nil && keys > 0 && n.database(n.options.DB) == nil { // the first key may have come after INFO
		var later state
		if later, err = readState(ctx, c); err != nil {
			return err
		}
		n.databases, err = later.databases()
	}
	switch db := n.database(n.options.DB); {
	case named:
		n.databases = []*database{cmp.Or(db, &database{number: n.options.DB, keys: keys})}
		return nil
	case err == nil && keys > 0 && db == nil:
		err = errors.New("INFO keyspace lacks database 0")
	}
	if err != nil {
		return fmt.Errorf("it does not list its databases, so name one in the URL, such as /0: %w", err)
	}
	return nil
}

// confirm returns an error if the work may have missed keys of the server, or read old ones.
func (n *node) confirm(ctx context.Context, named bool) error {
	c := n.open(0)
	defer func() { _ = c.Close() }() // everything was answered
	now, err := n.recheck(ctx, c)
	if err != nil {
		return err
	}
	if n.link != "" {
		if link, err := linkID(ctx, c); err != nil || link != n.link {
			return cmp.Or(err, errors.New("it is a replica whose link to its master was down meanwhile"))
		}
	}
	if err := n.checkLayout(ctx, c); unlessProblem(err) != nil {
		return err
	}
	databases, err := now.databases()
	if err != nil && !named {
		return err
	}
	for _, db := range databases {
		switch before := n.database(db.number); {
		case before == nil && !named && db.keys > 0:
			return fmt.Errorf("database %d has got keys meanwhile", db.number)
		case before != nil && before.listed < min(before.lasting, db.lasting):
			return fmt.Errorf("SCAN has listed %d of the %d keys of database %d: the user may not see all, or the keys have changed meanwhile", before.listed, db.keys, db.number)
		}
	}
	return nil
}

// checkLayout returns an error if a shard has got other slots, and a problem if slots are moving.
func (n *node) checkLayout(ctx context.Context, c *redis.Client) error {
	if n.layout.slots == "" {
		return nil
	}
	now, err := readLayout(ctx, c)
	if unlessProblem(err) == nil && now.slots != n.layout.slots {
		return errors.New("the shards of its Redis Cluster have changed meanwhile")
	}
	return err
}

// has sets found[i] if the server has the key names[i].
func (n *node) has(ctx context.Context, c *redis.Client, names []string, found []bool) error {
	pipeline := c.Pipeline()
	answers := make([]*redis.IntCmd, len(names))
	for i, name := range names {
		answers[i] = pipeline.Exists(ctx, name)
	}
	elsewhere := func(err error) bool { return strings.HasPrefix(err.Error(), "MOVED ") } // in another shard
	if _, err := pipeline.Exec(ctx); err != nil && !elsewhere(err) {
		return n.wrap(err)
	}
	for i, answer := range answers {
		if err := answer.Err(); err != nil && !elsewhere(err) {
			return n.wrap(err)
		}
		found[i] = found[i] || answer.Val() > 0
	}
	return nil
}

// layout is what one server knows of its Redis Cluster.
type layout struct {
	slots  string   // which master has which; the same on all servers that agree
	others []string // the addresses of the masters of the other shards
	own    [][2]int // the first and the last slot of each range of this shard
}

// readLayout returns a problem if the shards that it finds may not have all keys.
func readLayout(ctx context.Context, c *redis.Client) (layout, error) {
	lines, err := redisServer(c).one(ctx, "CLUSTER", "NODES")
	if err != nil {
		return layout{}, err
	}
	return parseLayout(text(lines))
}

// parseLayout reads the lines of CLUSTER NODES:
//
//	id ip:port@port[,hostname] flags master ping pong epoch link slots…
func parseLayout(lines string) (l layout, err error) {
	const firstSlots, allSlots = 8, 16384
	var own string // the id of the master of this server's shard
	var masters [][]string
	for line := range strings.Lines(lines) {
		f := strings.Fields(line)
		if len(f) >= firstSlots && strings.Contains(f[2], "myself") {
			own = cmp.Or(strings.TrimPrefix(f[3], "-"), f[0])
		}
		if len(f) > firstSlots {
			masters = append(masters, f)
		}
	}
	slices.SortFunc(masters, slices.Compare)
	covered := 0
	for _, f := range masters {
		for _, slots := range f[firstSlots:] {
			low, high, _ := strings.Cut(slots, "-")
			from, badLow := strconv.Atoi(low)
			to, badHigh := strconv.Atoi(cmp.Or(high, low))
			if badLow != nil || badHigh != nil { // [slot->-id] or [slot-<-id]
				err = problem("slots are moving between the shards")
				continue
			}
			covered, l.slots = covered+to-from+1, l.slots+f[0]+" "+slots+"\n"
			if f[0] == own {
				l.own = append(l.own, [2]int{from, to})
			}
		}
		addr, rest, _ := strings.Cut(f[1], "@")
		if colon := strings.LastIndexByte(addr, ':'); f[0] != own {
			hostname := append(strings.Split(rest, ","), "")[1]
			l.others = append(l.others, net.JoinHostPort(cmp.Or(hostname, addr[:max(colon, 0)]), addr[colon+1:]))
		}
	}
	if err == nil && covered != allSlots {
		err = problem(fmt.Sprintf("its masters have %d of the %d slots", covered, allSlots))
	}
	return l, err
}

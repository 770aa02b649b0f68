package resp

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig"
)

// startRedis runs a real redis-server without persistence until the test ends.
func startRedis(t *testing.T) string {
	return rig.StartRedis(t, "--hz", "500", "--proto-max-bulk-len", strconv.Itoa(command.DefaultMaxValueBytes))
}

// comparison returns the seed of a comparison with Redis, and until when it goes on at least.
// RAFTCASK_COMPARE gives it that much time, and a random seed. RAFTCASK_SEED repeats a run.
func comparison(t *testing.T) (seed uint64, end time.Time) {
	seed, end = 1, time.Now()
	if long, err := time.ParseDuration(os.Getenv("RAFTCASK_COMPARE")); err == nil {
		seed, end = rand.Uint64(), end.Add(long)
	}
	if given, err := strconv.ParseUint(os.Getenv("RAFTCASK_SEED"), 10, 64); err == nil {
		seed = given
	}
	t.Logf("RAFTCASK_SEED=%d", seed)
	return seed, end
}

// TestSameRepliesAsRedis sends the same made-up commands to a real redis-server and to ours, over
// sockets, and compares the bytes of the replies.
func TestSameRepliesAsRedis(t *testing.T) {
	addr := startRedis(t)
	srv := start(t, Config{}, comparedBackend(t))
	const least = 10_000
	seed, end := comparison(t)
	rng := newSource(t, dialAddr(t, addr), seed)
	var recent [][]string
	for round := 0; round < 2 || time.Now().Before(end); round++ {
		proto := []string{"2", "3"}[round%2]
		// Two connections to each server, so that one can change the keys that the other one
		// watches.
		var pairs [2]*pair
		for i := range pairs {
			pairs[i] = &pair{theirs: dialAddr(t, addr), ours: dial(t, srv), proto: proto}
			pairs[i].both("HELLO", proto)
		}
		for range least {
			p := pairs[min(rng.IntN(8), 1)]
			args := rng.transacted(p, pairs[0].watching || pairs[1].watching)
			recent = append(recent[max(len(recent)-199, 0):], args)
			if !p.compare(t, args) {
				t.Logf("the commands before that: %.60q", recent)
			}
		}
		for _, p := range pairs {
			p.theirs.conn.Close()
			p.ours.conn.Close()
		}
	}
}

// pair is a connection to Redis and one to our server, which get the same commands.
type pair struct {
	theirs, ours *client
	proto        string
	multi        bool
	watching     bool       // whether it may be watching keys
	queued       [][]string // the commands since MULTI
}

// The method again empties both servers and resets both connections.
func (p *pair) again() {
	p.both("RESET")
	p.both("HELLO", p.proto)
	p.both("FLUSHALL")
	p.multi, p.watching, p.queued = false, false, nil
}

func (p *pair) both(args ...string) (want, got string) {
	for _, c := range []*client{p.theirs, p.ours} {
		c.send(encode(args...))
	}
	return p.theirs.next(), strings.ReplaceAll(p.ours.next(), " (--max-value-bytes)", "") // Redis has no such setting
}

func (p *pair) compare(t *testing.T, args []string) (same bool) {
	t.Helper()
	if strings.EqualFold(args[0], "DBSIZE") && !p.multi {
		p.both("SCAN", "0", "COUNT", "1000") // Redis counts expired keys until somebody looks at them
	}
	want, got := p.both(args...)
	same = got == want || allowed(args, got, want)
	switch name := strings.ToUpper(args[0]); {
	case name == "MULTI" && len(args) == 1:
		p.multi = true
	case name == "EXEC" || name == "DISCARD" && len(args) == 1:
		same = same || allowedInside(p.queued, got, want)
		p.multi, p.watching, p.queued = false, false, nil
	case name == "WATCH":
		p.watching = true
	case want == "+QUEUED\r\n":
		p.queued = append(p.queued, args)
	}
	if same {
		return true
	}
	t.Errorf("RESP%s: %q after %q\n ours: %.300q\nredis: %.300q", p.proto, args, p.queued, got, want)
	for _, key := range []string{"a", "b", "c", "d", "e", "key:1", "key:2", "[x", "x*"} {
		p.both("DISCARD")
		if want, got := p.both("GET", key); got != want {
			t.Errorf("%s is %.300q here, and %.300q there", key, got, want)
		}
	}
	p.again()
	return false
}

// allowedInside compares the replies to EXEC one by one.
func allowedInside(queued [][]string, got, want string) bool {
	g, w := bufio.NewReader(strings.NewReader(got)), bufio.NewReader(strings.NewReader(want))
	a, _ := g.ReadString('\n') // the length
	if b, _ := w.ReadString('\n'); a != b {
		return false
	}
	for _, args := range queued {
		a, err1 := readRaw(g)
		b, err2 := readRaw(w)
		if err1 != nil || err2 != nil || a != b && !allowed(args, a, b) {
			return false
		}
	}
	return true
}

// differences lists the replies that differ on purpose from those of Redis 7.0 of Debian. The data
// is the same in all cases.
var differences = []struct {
	commands, reason string
	allows           func(args []string, got, want string) bool
}{
	{"keys scan", "the order of keys means nothing", sameLines},
	{"scan", "what a part of the keys is depends on their order", func(args []string, got, want string) bool {
		return got[0] == '*' && want[0] == '*' && (args[1] != "0" || !slices.Contains(args, "1000"))
	}},
	{"ttl pttl expiretime pexpiretime", "time passes between the two", func(_ []string, got, want string) bool {
		g, err1 := strconv.ParseInt(strings.TrimSpace(got[1:]), 10, 64)
		w, err2 := strconv.ParseInt(strings.TrimSpace(want[1:]), 10, 64)
		return err1 == nil && err2 == nil && min(g, w) > 0 && max(g-w, w-g) < 50_000
	}},
	{"scan", "a cursor is what SCAN answered, no other number that C can read", func(_ []string, got, _ string) bool {
		return got == "-ERR invalid cursor\r\n"
	}},
	{"bitcount bitpos", "Redis 7.2 checks the arguments for absent keys too", func(_ []string, got, want string) bool {
		return got[0] == '-' && (want == ":0\r\n" || want == ":-1\r\n")
	}},
	{"dump", "Redis has several forms of a string: TestValuesMoveBetweenRedisAndHere", func(_ []string, got, want string) bool {
		return got[0] == '$' && want[0] == '$' && min(len(got), len(want)) > len("$-1\r\n")
	}},
}

func allowed(args []string, got, want string) bool {
	for _, d := range differences {
		if slices.Contains(strings.Fields(d.commands), strings.ToLower(args[0])) && d.allows(args, got, want) {
			return true
		}
	}
	return false
}

func sameLines(_ []string, got, want string) bool {
	g, w := strings.Split(got, "\r\n"), strings.Split(want, "\r\n")
	slices.Sort(g)
	slices.Sort(w)
	return slices.Equal(g, w)
}

func dialAddr(t *testing.T, addr string) *client {
	return dial(t, &Server{ln: fixedAddr{addr: addr}})
}

// fixedAddr lets the function dial connect to another server.
type fixedAddr struct {
	net.Listener
	addr string
}

func (f fixedAddr) Addr() net.Addr {
	addr, err := net.ResolveTCPAddr("tcp", f.addr)
	if err != nil {
		panic(err)
	}
	return addr
}

// newCommands has the commands and subcommands that the Redis 7.0 of Debian lacks, by their rows.
var newCommands = func() (names []string) {
	for _, top := range command.All() {
		for _, s := range append([]*command.Spec{top}, top.Subs...) {
			if s.Since > "7.1" {
				names = append(names, s.Name)
			}
		}
	}
	return names
}()

// TestSameTableAsRedis compares arity, flags and key positions with COMMAND INFO of the real
// server.
func TestSameTableAsRedis(t *testing.T) {
	theirs, ours := dialAddr(t, startRedis(t)), dial(t, start(t, Config{}, newFake()))
	for _, spec := range command.All() {
		switch spec.Name {
		case "client", "config", "script": // containers carry their flags in their subcommands
			continue
		case "blpop", "brpop", "blmove", "brpoplpush", "bzpopmin", "bzpopmax": // 7.0 has the flag noscript
			continue
		case "zrank", "zrevrank": // WITHSCORE is newer than 7.0
			continue
		case "ping", "wait", "raftcask", "sentinel": // the first two differ between 7.0 and 7.4, and 7.0 lacks the others
			continue
		}
		if slices.Contains(newCommands, spec.Name) {
			continue
		}
		var lines [2][]string
		for i, c := range []*client{theirs, ours} {
			c.send(encode("COMMAND", "INFO", spec.Name))
			lines[i] = strings.Split(c.next(), "\r\n")
		}
		// *1 *10 $n name :arity *flags +flag… :first :last :step
		if spec.Name == "multi" { // Redis has no modes
			lines[0][4] = ":-1"
		}
		n := 0
		if _, err := fmt.Sscanf(lines[0][5], "*%d", &n); err != nil {
			t.Fatal(err)
		}
		for i := range 6 + n + 3 {
			if i >= len(lines[1]) || lines[0][i] != lines[1][i] {
				t.Errorf("%s: ours %q, redis %q", spec.Name, lines[1][:min(len(lines[1]), 6+n+3)], lines[0][:6+n+3])
				break
			}
		}
	}
}

// TestSameKeysAsRedis compares which arguments are keys, and what the command does with them.
func TestSameKeysAsRedis(t *testing.T) {
	addr := startRedis(t)
	p := &pair{theirs: dialAddr(t, addr), ours: dial(t, start(t, Config{}, newFake()))}
	seed, _ := comparison(t)
	rng := newSource(t, dialAddr(t, addr), seed)
	for _, name := range append(rng.names, "eval", "evalsha", "eval_ro", "evalsha_ro", "watch") {
		for range 5 {
			args := append(strings.Split(name, "|"), rng.words(rng.syntax[name])...)
			switch {
			case name == "watch":
				args = []string{name, "a", "b"}
			case strings.HasPrefix(name, "eval"):
				args = []string{name, "return 1", rng.pick("0", "1", "2", "3", "-1", "x"), "a", "b"}
			case len(args) == 1: // Redis 7.0 wants one more argument
				continue
			}
			want, got := p.both(append([]string{"COMMAND", "GETKEYSANDFLAGS"}, args...)...)
			if got != want {
				t.Errorf("%q\n ours: %q\nredis: %q", args, got, want)
			}
		}
	}
}

// TestValuesMoveBetweenRedisAndHere uses DUMP on one server and RESTORE on the other.
func TestValuesMoveBetweenRedisAndHere(t *testing.T) {
	theirs, ours := dialAddr(t, startRedis(t)), dial(t, start(t, Config{}, newFake()))
	rng := rand.New(rand.NewPCG(1, 1))
	for _, n := range []int{0, 1, 3, 20, 21, 63, 64, 300, 16383, 16384, 70_000, 1 << 20} {
		random := make([]byte, n)
		for i := range random {
			random[i] = "abcdefgh"[rng.IntN(8)] // some of it repeats
		}
		for _, value := range []string{
			string(random), strings.Repeat("\x00", n), strconv.Itoa(n), strconv.Itoa(-n * n * n),
		} {
			for _, way := range [][2]*client{{theirs, ours}, {ours, theirs}} {
				way[0].send(encode("SET", "k", value) + encode("DUMP", "k"))
				way[0].expect("+OK\r\n")
				_, dump, _ := strings.Cut(way[0].next(), "\r\n")
				dump = strings.TrimSuffix(dump, "\r\n")
				way[1].send(encode("RESTORE", "k", "0", dump, "REPLACE") + encode("GET", "k"))
				way[1].expect("+OK\r\n" + bulk(value))
			}
		}
	}
}

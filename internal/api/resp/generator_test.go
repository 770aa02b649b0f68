package resp

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
)

// source makes up commands from their syntax in COMMAND DOCS. Most of them are valid. In the
// others, an argument is wrong, missing, superfluous or misplaced.
type source struct {
	*rand.Rand
	t          *testing.T
	drawnTimes int64
	syntax     map[string][]shape // by the command's name
	names      []string           // the keys of syntax
	dumps      []string           // what Redis answered to DUMP
}

// shape is an argument in the syntax of a command.
type shape struct {
	name, kind, token string
	optional, many    bool
	inner             []shape
}

// incomparable are the commands, besides newCommands, whose replies need not be those of Redis 7.0.
var incomparable = strings.Fields("raftcask etcd acl info role time wait randomkey select " +
	"config client command object memory module slowlog latency monitor hello auth quit reset " +
	"multi exec discard watch unwatch eval evalsha eval_ro evalsha_ro script function fcall fcall_ro " +
	"cluster readonly readwrite asking sentinel subscribe unsubscribe psubscribe punsubscribe pubsub")

func newSource(t *testing.T, redis *client, seed uint64) *source {
	s := &source{Rand: rand.New(rand.NewPCG(seed, 1)), t: t, syntax: map[string][]shape{}}
	for _, value := range []string{
		"", "7", "-300", "70000", "99999999999", "text", strings.Repeat("abcd", 30) + "xab", strings.Repeat("\x00", 1000),
	} {
		redis.send(encode("SET", "a", value) + encode("DUMP", "a"))
		redis.next()
		_, dump, _ := strings.Cut(redis.next(), "\r\n")
		s.dumps = append(s.dumps, strings.TrimSuffix(dump, "\r\n"))
	}
	redis.send(encode("FLUSHALL"))
	redis.next()
	docs := describe.Commands("command|docs", make([][]byte, 2)).Elems()
	for i := 0; i < len(docs); i += 2 {
		name := string(docs[i].Bytes())
		if spec, _ := command.Find([]byte(name)); slices.Contains(groupsApart, spec.Group) || slices.Contains(commandsApart, name) {
			continue
		}
		if !slices.Contains(incomparable, name) && !slices.Contains(newCommands, name) {
			s.syntax[name] = shapes(field(docs[i+1], "arguments"))
			s.names = append(s.names, name)
		}
	}
	return s
}

// These have tests of their own, such as compareFamily.
var (
	groupsApart   = strings.Fields("hash list set sorted-set stream geo hyperloglog pubsub")
	commandsApart = strings.Fields("changes delprefix move once range sort sort_ro")
)

func field(m command.Reply, name string) command.Reply {
	for i, elems := 0, m.Elems(); i < len(elems); i += 2 {
		if string(elems[i].Bytes()) == name {
			return elems[i+1]
		}
	}
	return command.Array()
}

func shapes(arguments command.Reply) (list []shape) {
	for _, a := range arguments.Elems() {
		token := string(field(a, "token").Bytes())
		switch token {
		case "IFEQ", "IFNE", "IFREV", "LEASE": // newer than Redis 7.0
			continue
		case "IDLETIME", "FREQ": // their numbers have no effect here, and are not checked
			continue
		case "FAIL": // Redis makes the value longer even if BITFIELD fails, and WATCH does not notice
			continue
		}
		one := shape{
			name: string(field(a, "name").Bytes()), kind: string(field(a, "type").Bytes()), token: token,
			inner: shapes(field(a, "arguments")),
		}
		for _, flag := range field(a, "flags").Elems() {
			one.optional = one.optional || flag.Text() == "optional"
			one.many = one.many || flag.Text() == "multiple"
		}
		list = append(list, one)
	}
	return list
}

// command draws a command that reads or writes data, or is about the connection.
func (s *source) command() []string { return s.call(s.names[s.IntN(len(s.names))]) }

// call makes up the arguments of a command.
func (s *source) call(name string) []string {
	args := s.anyCall(name)
	if name != "getbit" && !strings.HasPrefix(name, "bitfield") {
		return args
	}
	// The compared Redis has our limit for values, and refuses to read bits beyond it. We answer 0, as
	// Redis does with its usual limit.
	for i, arg := range args {
		n, _ := strconv.ParseInt(arg, 10, 64)
		if n >= 8*command.DefaultMaxValueBytes && n < 1<<32 {
			args[i] = "4294967296"
		}
	}
	return args
}

func (s *source) anyCall(name string) []string {
	args := append(strings.Split(name, "|"), s.words(s.syntax[name])...)
	if s.IntN(8) > 0 {
		return args
	}
	if len(args) > 1 {
		i := 1 + s.IntN(len(args)-1)
		switch s.IntN(5) {
		case 0:
			return slices.Delete(args, i, i+1)
		case 1:
			return slices.Insert(args, i, args[1+s.IntN(len(args)-1)])
		case 2:
			j := 1 + s.IntN(len(args)-1)
			args[i], args[j] = args[j], args[i]
			return args
		case 3:
			args[i] = s.pick("", "x", "-1", "1", "NX", "GET", "COUNT", "KEEPTTL", "a\r\nb", s.integer())
			return args
		}
	}
	return append(args, s.pick("x", "1", "more", "REPLACE"))
}

func (s *source) words(list []shape) (out []string) {
	for _, a := range list {
		times := 1
		if a.optional {
			times = min(s.IntN(3), 1)
		}
		if a.many {
			times *= 1 + s.IntN(3)
		}
		for range times {
			if a.token != "" {
				out = append(out, s.pick(a.token, a.token, strings.ToLower(a.token)))
			}
			switch a.kind {
			case "pure-token":
			case "block":
				out = append(out, s.words(a.inner)...)
			case "oneof":
				i := s.IntN(len(a.inner))
				out = append(out, s.words(a.inner[i:i+1])...)
			default:
				out = append(out, s.argument(a.name))
			}
		}
	}
	return out
}

// argument makes up a value for an argument. The parameter name is what COMMAND DOCS calls this
// argument.
func (s *source) argument(name string) string {
	switch name {
	case "key", "newkey", "source", "destination", "destkey":
		return s.key()
	case "value", "message", "comparison-value":
		return s.value()
	case "seconds":
		return s.often(strconv.FormatInt(s.distant(), 10), "0", "-1", "x", "9223372036854775807", "9223372036854775")
	case "ttl": // Redis treats the longest times to live as if they had passed
		return s.often(strconv.FormatInt(1000*s.distant(), 10), "0", "-1", "")
	case "milliseconds":
		return s.often(strconv.FormatInt(1000*s.distant(), 10), "0", "-1", "", "9223372036854775807")
	case "unix-time-seconds":
		return s.often(strconv.FormatInt(time.Now().Unix()+s.distant(), 10), "1", "0", "-1", "y", "9223372036854775807")
	case "unix-time-milliseconds":
		at := 1000 * (time.Now().Unix() + s.distant())
		return s.often(strconv.FormatInt(at, 10), "1", "0", "-1", "y", "9223372036854775807")
	case "increment", "decrement":
		return s.pick(s.integer(), s.float())
	case "start", "end":
		return s.pick("0", "1", "-1", "5", "-5", "-100", "17", "40", s.integer())
	case "offset":
		return s.often(strconv.Itoa(s.IntN(200)), "#"+strconv.Itoa(s.IntN(9)),
			"-1", "x", "#", "#-1", "4294967296", "536870912", "9223372036854775807")
	case "bit":
		return s.often(s.pick("0", "1"), "2", "-1", "x")
	case "encoding":
		return s.often(s.pick("u", "i")+strconv.Itoa(1+s.IntN(63)),
			"i64", "u64", "i0", "u65", "x8", "i", "", "i-1", "u08")
	case "pattern":
		return s.pick("*", "a", "?", "key:*", "[a-c]", "[^a]", "[c-a]", "\\[x", "[x", "x\\*", "*:?", "[", "[^]", "[]",
			"[a-", "\\", "**", "*[0-9]", "", "[\\[]x", "k*y:[12]")
	case "cursor":
		return s.often("0", "x", "1.5")
	case "count":
		return s.often("1000", "0", "-1", "x")
	case "type":
		return s.often("string", "hash", "STRING")
	case "destination-db":
		return s.often("0", "x", "-1", "99", "99999999999", "")
	case "min-match-len":
		return s.often(strconv.Itoa(s.IntN(5)), "-1", "x")
	case "serialized-value":
		return s.often(s.dumps[s.IntN(len(s.dumps))], "", "0123456789", "\x00\x01a\x0a\x00"+s.value())
	}
	s.t.Fatalf("the syntax of a command speaks of %q: say here what that may be", name)
	return ""
}

func (s *source) pick(words ...string) string { return words[s.IntN(len(words))] }

// This method returns its first argument five times out of six, and otherwise one of the others.
func (s *source) often(word string, others ...string) string {
	if s.IntN(6) > 0 {
		return word
	}
	return s.pick(others...)
}

func (s *source) key() string { return s.pick("a", "b", "c", "d", "e", "key:1", "key:2", "[x", "x*") }

func (s *source) integer() string {
	return s.pick("0", "1", "-1", "2", "10", "100", "-5", "007", "+1", " 1", "1.5", "abc", "",
		"9223372036854775807", "-9223372036854775808", "9223372036854775808", "92233720368547758",
		strconv.Itoa(s.IntN(1000)-500), strconv.FormatInt(s.Int64(), 10))
}

func (s *source) value() string {
	return s.pick("", "v", "hello world", "1", "41", "-7", "3.25", "1e3", "a\r\nb", "\x00\xff", "\xff\xff\xff",
		s.integer(), s.float(), strings.Repeat("x", s.IntN(200)),
		strings.Repeat(s.pick("abcd", "\xff", "\x00"), s.IntN(20))+s.pick("", "abd", "xbcd"))
}

func (s *source) float() string {
	return s.pick("1.5", "-0.25", "1e10", "3.0", "0.1", ".5", "5.", "1e-5", "nan", "1e400",
		"abc", "1p4", "1_0", "1e", "--1", "", strconv.FormatFloat(s.NormFloat64()*1000, 'g', -1, 64))
}

// distant returns a number of seconds that was not drawn before. It is at least 1000, so that
// nothing expires while the test runs. All of these numbers are at least 100 apart, so that GT and
// LT do not depend on the time between two commands.
func (s *source) distant() int64 {
	s.drawnTimes++
	return 1000 + 100*(s.drawnTimes*7919%100_003)
}

// The function soon reports whether a command may let a key expire while the test runs. The key
// would not expire on both servers at the same time.
func soon(args []string) bool {
	for i := 2; i < len(args); i++ {
		n, err := strconv.Atoi(args[i])
		timed := strings.EqualFold(args[i-1], "EX") || strings.EqualFold(args[i-1], "PX") ||
			i == 2 && slices.Contains([]string{"setex", "psetex", "expire", "pexpire", "restore"}, args[0])
		if timed && err == nil && n > 0 && n < 100_000 {
			return true
		}
	}
	return false
}

// transacted draws a command, sometimes one about transactions. The parameter watched says that a
// client may be watching keys.
func (s *source) transacted(p *pair, watched bool) []string {
	switch n := s.IntN(100); {
	case n < 4:
		return []string{"WATCH", s.key(), s.key()}[:2+s.IntN(2)]
	case n < 8:
		return []string{s.pick("MULTI", "MULTI", "UNWATCH", "DISCARD")}
	case n < 20 && p.multi:
		return []string{"EXEC"}
	case n == 20:
		name := s.pick("EXEC", "MULTI", "DISCARD", "UNWATCH", "WATCH", "RESET", "NONSENSE", "bad\r\nname", "")
		return []string{name, "x"}
	}
	for {
		args := s.command()
		if soon(args) || args[0] == "bitfield" && slices.Contains(args, "-9223372036854775808") { // Redis saturates that to the maximum
			continue
		}
		switch args[0] {
		case "setbit", "bitfield":
			// Here and in newer versions of Redis, setting bits to the values that they have is not
			// a write. In Redis 7.0 it counts as a write, so EXEC fails.
			if watched {
				continue
			}
		case "set": // with a time that has passed, Redis counts it as a write even if there is no key
			if i := slices.Index(args, "1"); i > 2 && strings.HasSuffix(strings.ToUpper(args[i-1]), "XAT") {
				continue
			}
		}
		// We refuse a command that would make a value too long, and do not queue it. Redis refuses
		// it in EXEC.
		if refusal := checked(args); emptyKey(refusal) || refusal != "" && p.multi {
			continue
		}
		return args
	}
}

// checked returns the text with which a command is refused before it is run, or "".
func checked(args []string) string {
	spec, _ := command.Find([]byte(args[0]))
	raw := make([][]byte, len(args))
	for i := range args {
		raw[i] = []byte(args[i])
	}
	if spec.AcceptsArgs(len(args)) {
		if refused := command.Check(spec, raw, 0); refused != nil {
			return refused.Text()
		}
	}
	return ""
}

// emptyKey reports whether a command was refused because of an empty key. Redis accepts empty keys.
func emptyKey(refusal string) bool { return strings.Contains(refusal, "a key must have") }

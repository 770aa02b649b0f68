package resp

import (
	"fmt"
	"strings"
	"testing"
)

// TestSameFunctionsAsRedis loads, calls, lists and moves random libraries on a real redis-server
// and on ours. Each server restores what the other one has dumped.
func TestSameFunctionsAsRedis(t *testing.T) {
	addr := startRedis(t)
	srv := start(t, Config{}, comparedBackend(t))
	seed, _ := comparison(t)
	rng := newSource(t, dialAddr(t, addr), seed)
	payload := func(reply string) string {
		_, body, _ := strings.Cut(reply, "\r\n")
		return strings.TrimSuffix(body, "\r\n")
	}
	for _, proto := range []string{"2", "3"} {
		p := &pair{theirs: dialAddr(t, addr), ours: dial(t, srv), proto: proto}
		p.both("HELLO", proto)
		theirs, ours := p.both("FUNCTION", "DUMP")
		for failures, i := 0, 0; i < 3000 && failures < 10; i++ {
			var want, got string
			args := rng.function()
			switch {
			case args[1] == "DUMP":
				theirs, ours = p.both(args...)
				continue
			case args[1] == "RESTORE" && args[2] == "":
				p.theirs.send(encode(append([]string{args[0], args[1], payload(ours)}, args[3:]...)...))
				p.ours.send(encode(append([]string{args[0], args[1], payload(theirs)}, args[3:]...)...))
				want, got = p.theirs.next(), p.ours.next()
			default:
				want, got = p.both(args...)
			}
			if got != want && !sameFunctionReply(args, got, want) {
				failures++
				t.Errorf("RESP%s: %q\n ours: %.300q\nredis: %.300q", proto, args, got, want)
				p.both("FUNCTION", "FLUSH")
			}
		}
	}
}

// sameFunctionReply allows another order of libraries and functions, and other words for errors of
// syntax.
func sameFunctionReply(args []string, got, want string) bool {
	both := func(has func(string, string) bool, text string) bool { return has(got, text) && has(want, text) }
	return args[1] == "LIST" && sameLines(args, got, want) || both(strings.HasPrefix, "-ERR Error compiling function: user_function:") ||
		both(strings.HasSuffix, " already exists\r\n") && got[:6] == want[:6] // Redis names any one of several
}

// function draws FUNCTION, FCALL or FCALL_RO. An empty payload of RESTORE stands for the last dump.
func (s *source) function() []string {
	some := func(args []string, options ...string) []string {
		for s.IntN(2) == 0 {
			args = append(args, s.pick(options...))
		}
		return args
	}
	switch n := s.IntN(40); {
	case n < 14:
		return append(append([]string{"FUNCTION", "LOAD"}, strings.Fields(s.often("REPLACE", "", "", "replace REPLACE", "x"))...), s.library())
	case n < 29:
		return some([]string{s.often("FCALL", "FCALL_RO"), s.often(s.pick("f", "g", "h"), "F", "", "x"), s.often("1", "0", "-1", "x", "9"), "k"}, "a", "7")
	case n < 32:
		return some([]string{"FUNCTION", "LIST"}, "WITHCODE", "LIBRARYNAME", "LIBRARYNAME", "A*", "b")
	case n < 35:
		return some([]string{"FUNCTION", "RESTORE", s.often("", "x", "0123456789ab")}, "FLUSH", "APPEND", "REPLACE", "replace", "x")
	case n < 36:
		return []string{"FUNCTION", "DELETE", s.pick("a", "b", "A")}
	case n < 37:
		return some([]string{"FUNCTION", "FLUSH"}, "SYNC", "async", "x")
	}
	return []string{"FUNCTION", s.pick("DUMP", "STATS", "KILL")}
}

func (s *source) library() string {
	name := s.pick("a", "b", "ab")
	code := s.often("#!lua name="+name, `#!LUA  NAME="`+name+`"`, "#!lua", "#! name=a", "#!js name=a", "#!lua name=a name=b", "#!lua name=a x=y", "#!lua name=a-b", `#!lua name="a`, "")
	code += "\nlocal lib, base = redis, redis.REDIS_VERSION_NUM > 0 and 40\n" + s.often("", "x = 1", "local m = math", "redis.call('ping')", "redis.x = 1", "return (", "return 1 --", "redis.log(redis.LOG_DEBUG, 'x')") + " "
	for range s.IntN(2) + min(s.IntN(12), 1) {
		name := s.often(s.pick("'f'", "'g'", "'h'"), "''", "'a b'", "nil", "7")
		callback := s.often("function(keys, args) "+s.pick(
			"return {keys, args, base + 2}", "return redis.call('incr', keys[1] or 'n')", "return redis.call('get', 'k')", "return redis.pcall('set', 'k', 1)",
			"return KEYS", "y = 1", "error('no')", "return redis.call('lpush', 'k')", "return redis.error_reply('NO way')", "return string.upper(#args)",
			"redis.register_function('z', 1)", "lib.register_function('z', 1)", "return lib.call('ping')", "redis.setresp(3) return true",
		)+" end", "nil", "1")
		if s.IntN(2) == 0 {
			code += s.often(fmt.Sprintf("redis.register_function(%s, %s)", name, callback), "redis.register_function()", "redis.register_function('f')") + " "
			continue
		}
		extra := s.pick("", "description = 'text'", "description = ''", "flags = {'no-writes'}", "flags = {'allow-stale', 'NO-WRITES', 'allow-oom'}")
		if s.IntN(6) == 0 { // with a second mistake, the order of the table's keys would decide
			name, callback, extra = "'f'", "function() end", s.pick("flags = 1", "flags = {'x'}", "flags = {{}}", "description = {}", "other = 1", "[{}] = 1")
		}
		code += fmt.Sprintf("redis.register_function{function_name = %s, callback = %s, %s} ", name, callback, extra)
	}
	return code
}

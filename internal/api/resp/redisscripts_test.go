package resp

import (
	"strconv"
	"strings"
	"testing"
)

// TestSameScriptsAsRedis runs random scripts on a real redis-server and on ours. Each script calls
// a few commands and library functions with random arguments, and returns their results.
func TestSameScriptsAsRedis(t *testing.T) {
	addr := startRedis(t)
	srv := start(t, Config{}, comparedBackend(t))
	seed, _ := comparison(t)
	rng := newSource(t, dialAddr(t, addr), seed)
	for _, proto := range []string{"2", "3"} {
		p := &pair{theirs: dialAddr(t, addr), ours: dial(t, srv), proto: proto}
		p.both("HELLO", proto)
		for range 3000 {
			args := rng.script()
			want, got := p.both(args...)
			if got != want && !sameScriptError(got, want) {
				t.Errorf("RESP%s: %q\n ours: %.300q\nredis: %.300q", proto, args, got, want)
			}
			if got != want || strings.Contains(want, " script: ") { // in Redis, what a script wrote before an error stays
				p.both("FLUSHALL")
			}
		}
	}
}

// sameScriptError reports whether both replies are errors of the Lua interpreter itself. Their
// words may differ.
func sameScriptError(got, want string) bool {
	for _, ofLua := range []string{"-ERR user_script:1: ", "-ERR Error compiling script "} {
		if strings.HasPrefix(got, ofLua) && strings.HasPrefix(want, ofLua) {
			return true
		}
	}
	return false
}

// expressions use the variables a, b and c, which are strings, and m and n, which are numbers.
var expressions = []string{
	"a .. m .. b", "m + n", "m - n * 2", "m / n", "m % n", "m ^ 0.5", "m .. ''", "m == n", "m < n", "a < b", "a == b", "not a", "#a", "-m", "a + 1",
	"tostring(m)", "tonumber(a)", "tonumber(a, 16)", "math.floor(m)", "math.max(m, n)", "math.abs(m)", "math.fmod(m, n)",
	"a:sub(m, n)", "a:sub(ARGV[4], ARGV[5])", "a:sub(m)", "a:byte(m)", "a:byte(1, -1)", "a:rep(3)", "a:upper()", "a:lower()", "a:reverse()", "a:len()", "string.char(65, 66)",
	"a:find(c)", "a:find(c, m)", "a:find(b, 1, true)", "a:match(c)", "a:match(c, m)", "a:gsub(c, '<%0>')", "a:gsub(c, b)", "a:gsub(c, '%1', 2)",
	"a:gsub('%w', {a = 'A', x = 1})", "a:gsub('.', function(x) if x == 'a' then return '!' end end)",
	"string.format('%d %5d %-5d| %05d', m, n, m, n)", "string.format('%s|%10s|%-10s|%.2s', a, b, a, b)", "string.format('%g %.3f %e', m, n, m)",
	"string.format('%x %X %o %c', 255, 255, 8, 65)", "string.format('%q', a)", "string.format('%5.1f|%+d|% d', m, 5, 5)",
	"table.concat({a, m, b}, ',')", "table.concat({a, b, a}, b, 2, 3)", "unpack({a, m, b})", "select('#', a, b)", "select(2, a, b)", "select('2', a, b)", "select('-1', a, b)",
	"math.random('3', 3)", "type(a)",
	"cjson.encode(a)", "cjson.encode({a, m, b})", "cjson.encode({x = m})", "cjson.encode(m)", "cjson.decode(cjson.encode({a, {m}, true, b}))",
	"cjson.decode(a)", "cjson.decode('[1, 2.5, \"x\", {\"a\": null}]')[3]", "cjson.encode(cjson.decode('{\"a\": [1, {}, null]}'))",
	"cmsgpack.pack(a, m, n, {a, m}, {x = b}, true, nil)", "cmsgpack.unpack(cmsgpack.pack(a, m, {n, b}))", "cmsgpack.unpack(a)",
	"struct.pack('>I2i4dsc0', 7, 8, m, a, b)", "struct.unpack('<i2i8', struct.pack('<i2i8', 7, 8))", "struct.size('!8bid')", "struct.unpack('>s', a)",
	"bit.band(m, n)", "bit.bor(m, n, 1)", "bit.bxor(m, 255)", "bit.bnot(m)", "bit.lshift(n, 3)", "bit.rshift(m, 3)", "bit.arshift(m, 3)", "bit.tohex(m)",
	"bit.rol(m, 5)", "bit.bswap(m)", "bit.tohex(m, -4)",
	// Strings that hold numbers; and one string for each length format of MessagePack.
	"('ab'):rep('2') .. string.char('65')", "('abc'):byte('2')", "('abcb'):find('b', '3')", "('abcd'):sub('2', '3')", "('abc'):sub('x')",
	"table.concat({'a', 'b', 'c'}, '', '2')", "unpack({1, 2, 3}, '3')", "(function() local n = 0 for i = '2', '65', '3' do n = n + 1 end return n end)()",
	"cmsgpack.pack(('x'):rep(31))", "cmsgpack.pack(('x'):rep(32))", "cmsgpack.pack(('x'):rep(256))", "cmsgpack.unpack(cmsgpack.pack(('x'):rep(65536)))",
	"redis.sha1hex(a)", "redis.error_reply(a)", "redis.status_reply('fine')", "{ok = 'yes'}", "{err = 'NO way'}", "{a, m, {b, false, n}, nil, 3}", "{x = 1}",
	"m", "a", "true", "false", "nil", "{}", "{double = 1.5}", "{map = {x = 1}}", "{set = {x = true}}", "redis.call('none')", "redis.call()", "redis.call('get')",
	"redis.call('set', 'k', {})", "redis.pcall('get', m)", "redis.call('multi')", "redis.call('echo', a)", "redis.call('ping')",
}

// script draws an EVAL of two commands and an expression, or sometimes an EVALSHA of an unknown
// script, or a SCRIPT command.
func (s *source) script() []string {
	first, second := s.plain(), s.plain()
	var b strings.Builder
	if s.IntN(4) == 0 {
		b.WriteString("redis.setresp(3) ")
	}
	b.WriteString("local a, b, c, m, n = ARGV[1], ARGV[2], ARGV[3], tonumber(ARGV[4]), tonumber(ARGV[5]) ")
	b.WriteString("local one = redis.pcall(unpack(ARGV, 6, 5 + " + strconv.Itoa(len(first)) + ")) ")
	b.WriteString("local two = redis.pcall(unpack(ARGV, " + strconv.Itoa(6+len(first)) + ")) ")
	b.WriteString(s.pick("return {one, two, (", "return {one, ", "return (", "return ", "return {type(one), "))
	text := b.String()
	text += expressions[s.IntN(len(expressions))] + s.closing(text)
	letters := func() string {
		return s.pick("", "abc", "aaxa", "hello world", "a=1,b=2", "x", "[1,2]", "10", "ff", "\xfe\xff", "a/b\"c\n")
	}
	number := func() string {
		return s.pick("0", "1", "2", "-1", "3", "10", "2.5", "-0.5", "1e10", "123456789", "0.1")
	}
	pattern := ""
	for range s.IntN(5) {
		pattern += s.pick("a", ".", "%w", "%a+", "(%d)", "(.-)", "=", "[^=]*", "[a-c]", "%s?", "x*", "()", "^", "$", "%1", "(", ")", "%b()", "%f[%w]", "[", "%", "o")
	}
	args := append([]string{s.pick("EVAL", "EVAL", "EVAL", "EVAL", "EVAL_RO"), text, "0", letters(), letters(), pattern, number(), number()}, first...)
	args = append(args, second...)
	switch s.IntN(40) {
	case 0:
		args[2] = s.pick("x", "-1", "1000", "1")
	case 1:
		return []string{"EVALSHA", s.pick("ffffffffffffffffffffffffffffffffffffffff", "x", ""), "0"}
	case 2:
		return []string{"SCRIPT", s.pick("EXISTS", "LOAD", "FOO", "KILL", "FLUSH"), s.pick("return 1", "return x(", "ffff")}
	}
	return args
}

// closing returns the closing brackets that are missing in text.
func (s *source) closing(text string) string {
	return strings.Repeat(")", strings.Count(text[strings.LastIndex(text, "return"):], "(")-strings.Count(text[strings.LastIndex(text, "return"):], ")")) +
		strings.Repeat("}", strings.Count(text[strings.LastIndex(text, "return"):], "{"))
}

// plain draws a command on data whose reply does not depend on the time or on the order of keys.
func (s *source) plain() []string {
	for {
		args := s.call(s.pick("get", "getdel", "strlen", "incr", "decr", "incrby", "decrby", "append", "getset", "setnx",
			"set", "setex", "getrange", "setrange", "mget", "del", "exists", "mset", "msetnx", "rename", "copy", "type",
			"persist", "expire", "setbit", "getbit", "bitfield", "bitop"))
		if !emptyKey(checked(args)) {
			return args
		}
	}
}

package eval

import (
	"strings"
	"testing"
)

// expectResults runs scripts that return a list. The expected lists come from Redis 7.0.
func expectResults(t *testing.T, results map[string]string) {
	t.Helper()
	_, mem := newTest(Limits{})
	for source, want := range results {
		reply := do(mem, "EVAL", source, "0")
		var got []string
		for elem := range reply.All() {
			got = append(got, strings.Trim(strings.TrimPrefix(elem.String(), "(integer) "), `"`))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s\n got %q %s\nwant %s", source, got, reply.Text(), want)
		}
	}
}

func TestScriptThatSwapsTwoValuesLosesNone(t *testing.T) {
	expectResults(t, map[string]string{
		`redis.call('mset', 'a', 'x', 'b', 'y') local a, b = redis.call('get', 'a'), redis.call('get', 'b')
		 a, b = b, a redis.call('mset', 'a', a, 'b', b) return redis.call('mget', 'a', 'b')`: "y x",
		"local a, b = 0, 1 for i = 1, 10 do a, b = b, a + b end return {a, b}":   "55 89",
		"local t, a, b = {}, 1, 2 t.x, a = a, b return {t.x, a}":                 "1 2",
		"local a = {1} local b = a a, a[1] = {2}, 5 return {a[1], b[1]}":         "2 5",
		"local t, a = {} a, t.x, t.y = unpack({1, 2, 3}) return {a, t.x, t.y}":   "1 2 3",
		"local x, y, z = 1, 2, false x = (y or x) and (z or x) return {x}":       "1",
		"local x, y = 1, false y = (x or y) and y return {tostring(y)}":          "false",
		"local a, b = 1, 2 a = 3, a + 1 b, a = a return {tostring(a), b}":        "nil 3",
		"local t, i = {1, 2}, 1 i, t[i] = i + 1, 9 return {i, t[1], t[2]}":       "2 9 2",
		"local t = {1, 2} t[1], t[2] = t[2], t[1] return {t[1] .. t[2], #t + 0}": "21 2",
	})
}

func TestLoopWithNextSkipsNoElement(t *testing.T) {
	expectResults(t, map[string]string{
		"local sum = 0 for k, v in next, {1, 2, 3} do sum = sum + v end return {sum}":                   "6",
		"local t, sum = {1, 2, 3}, 0 math.max(1, 2) for k in next, t do sum = sum + k end return {sum}": "6",
		"local sum = 0 for k in next, unpack({{1, 2, 3}, 1}) do sum = sum + k end return {sum}":         "5",
	})
}

func TestCallInANamedFieldAddsNoElement(t *testing.T) {
	expectResults(t, map[string]string{"return {10, x = tostring(1)}": "10"})
}

func TestFunctionsShareVariablesAfterACaughtError(t *testing.T) {
	const count = "local n = 0 local function count() n = n + 1 end "
	expectResults(t, map[string]string{
		count + "pcall(redis.call, 'incr') count() return {n}":                                                  "1",
		count + "pcall(cjson.decode, '{') n = 5 count() return {n}":                                             "6",
		count + "pcall(function() pcall(error) count() error() end) count() return {n}":                         "2",
		count + "xpcall(function() pcall(count) error() end, count) count() return {n}":                         "3",
		"local f xpcall(function() local v = 7 f = function() return v end error() end, tostring) return {f()}": "7",
		"return {xpcall(function() error({5}) end, function(e) return e[1] end)}":                               "(nil) 5",
		"return {pcall(function(a, b) return b, a end, 1, 2)}":                                                  "1 2 1",
		"return {pcall(error, 'x')}":                                                                            "(nil) x",
		"local function f() return pcall(f) end return {(f())}":                                                 "1",
	})
}

func TestNumberWithALeadingZeroIsNotOctal(t *testing.T) {
	expectResults(t, map[string]string{
		"redis.call('set', 'k', '0100') return {redis.call('get', 'k') + 1}":                      "101",
		"return {'010' - 1, 2 * '010', '010' / 2, '-013' % 10, '010' ^ 2, -'010', '0x10' + 0}":    "9 20 5 7 100 -10 16",
		"local n = 0 for i = 1, '010' do n = n + 1 end return {n}":                                "10",
		"return {math.floor('010'), math.max(1, 2, '010'), bit.bor('010'), ('%d'):format('010')}": "10 10 10 10",
		"return {tostring('-inf' + 0)}":                                                           "-inf",
		"return {('abcdefghijk'):sub('010')}":                                                     "jk",
		"return {(pcall(function() return '1_0' + 1 end))}":                                       "(nil)",
		"return {'1' + setmetatable({}, {__add = function(a) return a .. 'x' end})}":              "1x",
	})
}

func TestWrapperCallsTheFunctionThatItHides(t *testing.T) {
	expectResults(t, map[string]string{
		"local function f(n) return n end local f = function(n) return n > 5 and 0 or f(n + 1) end return {f(1)}": "2",
		"local function f(n) return n > 5 and 0 or f(n + 1) end return {f(1)}":                                    "0",
	})
}

func TestLongTableLosesNoItem(t *testing.T) {
	fifty := strings.Repeat("1, ", 50)
	expectResults(t, map[string]string{
		"return {#{" + fifty + "2, unpack({3, 4})}}":     "53",
		"return {#{" + fifty + "'a' .. 'b'}}":            "51",
		"return {#{" + strings.Repeat(fifty, 511) + "}}": "25550",
	})
	_, mem := newTest(Limits{})
	for _, items := range []string{fifty + "unpack({2, 3})", fifty + "x = 2", strings.Repeat(fifty, 512)} {
		if reply := do(mem, "EVAL", "return {"+items+"}", "0"); !strings.Contains(reply.Text(), "cannot be compiled") {
			t.Errorf("a table that ends with %s: %.100s", items[len(items)-20:], reply)
		}
	}
}

func TestEdgesOfTheLibraryAreAsInRedis(t *testing.T) {
	expectResults(t, map[string]string{"return {unpack({[0] = 7}, 0, 0), tostring(math.huge)}": "7 inf"})
}

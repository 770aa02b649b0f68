package eval

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// expectResults runs scripts that return a list. The expected lists come from Redis 7.0.
func expectResults(t *testing.T, results map[string]string) {
	t.Helper()
	_, mem := newTest(shipped)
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

func TestLoopThatBeginsWithAConstantRunsAllItsRounds(t *testing.T) {
	results := map[string]string{}
	for _, loop := range []string{"for _ in ipairs{1, 2, 3} do %s end", "repeat %s until n == 3", "while true do %s if n == 3 then break end end"} {
		for _, first := range []string{
			"if false then n = 9 end", "if nil then n = 9 end", "if true then else n = 9 end", "if not not false then n = 9 end", "while false do n = 9 end",
			"local x = false and 1 or 2", "local x = true or n", "local x = 1 and n", "local x = 'a' and n", "repeat break until true",
		} {
			results["local n = 0 "+fmt.Sprintf(loop, first+" n = n + 1")+" return {n}"] = "3"
		}
	}
	expectResults(t, results)
}

func TestFunctionKeepsItsVariableAfterABreak(t *testing.T) {
	results := map[string]string{}
	for _, loop := range []string{"for i = 1, 3 do %s end", "for _ in ipairs{1, 2} do %s end", "while true do %s end", "repeat %s until false"} {
		body := fmt.Sprintf(loop, "if not f then local x = 70 f = function() return x end break end")
		results["local f "+body+" local a, b, c, d, e, g, h = 1, 2, 3, 4, 5, 6, 7 return {f()}"] = "70"
	}
	expectResults(t, results)
}

func TestListOfValuesKeepsItsLengthIfOneIsMissing(t *testing.T) {
	expectResults(t, map[string]string{
		`redis.call('mset', 'a', 1, 'c', 3, 'd', 4) local t = {}
		 for i, v in ipairs(redis.call('mget', 'a', 'b', 'c', 'd')) do t[i] = tonumber(v) end
		 return {#t, select('#', unpack(t))}`: "4 4",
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
		"return {#{" + fifty + "2, unpack({3, 4})}}":      "53",
		"return {#{" + fifty + "'a' .. 'b'}}":             "51",
		"return {#{" + strings.Repeat(fifty, 511) + "}}":  "25550",
		"return {#{" + fifty + "unpack({2, 3})}}":         "52",
		"local t = {" + fifty + "x = 2} return {#t, t.x}": "50 2",
		"return {#{" + strings.Repeat(fifty, 512) + "}}":  "25600",
	})
}

func TestEdgesOfTheLibraryAreAsInRedis(t *testing.T) {
	expectResults(t, map[string]string{"return {unpack({[0] = 7}, 0, 0), tostring(math.huge)}": "7 inf"})
}

func TestAssignmentToTheLastParameterKeepsOtherVariables(t *testing.T) {
	results := map[string]string{}
	for value, want := range map[string]string{"a .. 'x'": "2x", "b[a]": "8", "#b": "2", "a % 2": "0", "(tostring(a))": "2"} {
		results["local function f(a) local b = {7, 8} a = "+value+" return {a, b[1]} end return f(2)"] = want + " 7"
	}
	expectResults(t, results)
}

func TestValuesAreAsInRedis(t *testing.T) {
	expectResults(t, map[string]string{
		"return {tostring(tonumber('f000000000000000', 16)), tonumber('0x1F', 16), tonumber(101, 2)}":                                "1.7293822569103e+19 31 5",
		"return {tostring(0xffffffffffffffff), tostring(1e400), 0010, string.len(0.1 + 0.2)}":                                        "1.844674407371e+19 inf 10 3",
		"return {struct.pack('>I8', 2^63 + 2^62):byte(), ('%x %#06x'):format(2^63 + 2^62, 1)}":                                       "192 c000000000000000 0x0001",
		"math.randomseed(42) return {math.random(100), math.random(100)}":                                                            "75 35",
		"return {table.maxn({[5000000] = 1}), table.concat({[0] = 'a', 'b'}, '', 0)}":                                                "5000000 ab",
		"return {{big_number = '12'}, {verbatim_string = {format = 'txt', string = 'hi'}}}":                                          "12 hi",
		"local goto = {goto = 'goto'} return {goto['go' .. 'to']}":                                                                   "goto",
		"return {tostring(-3 % 0.1), math.floor(math.log10(1e15))}":                                                                  "0 15",
		"return {select(2, pcall(redis.acl_check_cmd, 'nope'))}":                                                                     "Invalid command passed to redis.acl_check_cmd()",
		"cjson.encode_number_precision(3) cjson.encode_sparse_array(true) return {cjson.encode(math.pi), #cjson.encode({[20] = 1})}": "3.14 8",
		"return {cjson.encode(math.pi), cjson.decode('0x10')}":                                                                       "3.1415926535898 16",
		`local m, t = {__lt = function(a, b) return a.i % 3 < b.i % 3 end}, {} for i = 1, 20 do t[i] = setmetatable({i = i}, m) end
		 table.sort(t) for i = 1, 20 do t[i] = t[i].i end return t`: "15 9 6 12 18 3 13 1 16 19 10 4 7 17 2 11 8 14 5 20",
	})
}

// Random changes of a table with number keys must agree with those of one with string keys.
func TestTableWithNumberKeysLosesNothing(t *testing.T) {
	_, mem := newTest(Limits{Time: time.Minute})
	reply := do(mem, "EVAL", `
		math.randomseed(1)
		for round = 1, 200 do
			local t, model = {}, {}
			for step = 1, 60 do
				local key = math.random(-1, 12) * (math.random(8) == 1 and 1e6 or 1)
				local value = math.random(4) > 1 and step or nil
				t[key], model['k' .. key] = value, value
				local n = 0
				for k, v in pairs(t) do n = n + 1 assert(model['k' .. k] == v and t[k] == v and n < 99, 'wrong value') end
				for _ in pairs(model) do n = n - 1 end
				assert(n == 0, 'wrong number of keys')
				assert(t[#t + 1] == nil and (#t == 0 or t[#t]), 'wrong length')
			end
			for k in pairs(t) do t[k] = nil end
			assert(next(t) == nil, 'not empty')
		end
		return 'right'`, "0")
	if string(reply.Bytes()) != "right" {
		t.Error(reply)
	}
}

func TestWholeNumbersAreWrittenAsInRedis(t *testing.T) {
	expectResults(t, map[string]string{
		"return {99999999999999 .. '', 1e14 .. '', -1e14 .. '', -42 .. '', 2.5 .. '', tonumber('-0') .. ''}": "99999999999999 1e+14 -1e+14 -42 2.5 -0",
		"local function e(n) return redis.call('echo', n) end return {e(1e14), e(2^53), e(1e17), e(-7)}":     "100000000000000 9007199254740992 1e+17 -7",
	})
}

func TestEmptyArgumentIsAValue(t *testing.T) {
	expectResults(t, map[string]string{"redis.call('set', 'k', '') return {type(redis.call('mget', 'k')[1]), type(redis.call('echo', ''))}": "string string"})
}

// A chunk of gopher-lua has this table, although one of Lua 5.1 has not.
func TestChunkThatNamesItsArgumentsHasThem(t *testing.T) {
	expectResults(t, map[string]string{"return {loadstring('return arg.n, arg[2]')(7, 8)}": "2 8"})
}

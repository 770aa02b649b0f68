package resp

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// filling returns the function that makes a collection with one command.
func filling(name string, words ...func(*draw) string) func(*draw, string) [][]string {
	return func(d *draw, key string) [][]string {
		args := []string{name, key}
		for range 1 + d.size/2 + d.IntN(d.size) {
			for _, word := range words {
				args = append(args, word(d))
			}
		}
		return [][]string{args}
	}
}

func dumping(name string, rest ...string) func(string) []string {
	return func(key string) []string { return append([]string{name, key}, rest...) }
}

// oneOf reports whether args are one of the commands.
func oneOf(args []string, names string) bool { return slices.Contains(strings.Fields(names), args[0]) }

// words adds the words that several families use to those of one.
func words(own map[string]func(*draw) string) map[string]func(*draw) string {
	own["n1"] = func(d *draw) string { return d.often("1", "0", "-1", "2", "x") }
	own["n2"] = func(d *draw) string { return d.often("2", "0", "1", "3", "9223372036854775807") }
	own["cursor"] = func(d *draw) string { return d.often("0", "x", "1.5") }
	own["many"] = func(d *draw) string { return d.often("100000", "0", "-1", "x") }
	own["pattern"] = func(d *draw) string { return d.pick("*", "member:1*", "?", "*[0-4]", "", "-*") }
	own["picks"] = func(d *draw) string {
		return d.often(strconv.Itoa(d.IntN(4*d.size)-2*d.size), "0", "9223372036854775807", "-9223372036854775808", "x")
	}
	own["timeout"] = func(d *draw) string { return d.often("0.001", "-1", "x", "", "nan") }
	return own
}

// risky reports whether a command would wait for long, or keep Redis busy for ever.
func risky(args []string) bool {
	timeout := args[len(args)-1]
	if oneOf(args, "BLMPOP BZMPOP") {
		timeout = args[1]
	}
	seconds, err := strconv.ParseFloat(timeout, 64)
	if args[0][0] == 'B' && err == nil && seconds >= 0 && seconds != 0.001 {
		return true
	}
	return oneOf(args, "HRANDFIELD SRANDMEMBER ZRANDMEMBER") && slices.ContainsFunc(args, func(arg string) bool {
		n, err := strconv.ParseInt(arg, 10, 64)
		return err == nil && n < -10_000 && n != -1<<63
	})
}

// sameScan compares the members of two scans that both return everything. What a part has depends
// on the order.
func sameScan(args []string, got, want string, group int) bool {
	_, g := elementsOf(got)
	_, w := elementsOf(want)
	switch {
	case got == "-ERR invalid cursor\r\n": // C reads more than cursors: -1, " 1", ""
		return true
	case len(g) != 2 || len(w) != 2:
		return false
	}
	return args[2] != "0" || g[0] != bulk("0") || w[0] != bulk("0") || sameUnordered(g[1], w[1], group)
}

// sameShape compares two random picks by their type and their length.
func sameShape(got, want string) bool {
	g, _ := elementsOf(got)
	w, _ := elementsOf(want)
	return got[0] == want[0] && got[0] != '-' && len(leavesOf(got)) == len(leavesOf(want)) && (got[0] == '$' || g == w)
}

// picksExist checks our random picks against Redis's data. The command asks for one member. It
// must not answer nil or 0, and must answer the member's value if the pick has one.
func picksExist(p *pair, args []string, got, ask string) bool {
	leaves, group := leavesOf(got), max(len(args)-2, 1)
	seen := map[string]bool{}
	for picked := range slices.Chunk(leaves, group) {
		if seen[picked[0]] && !strings.HasPrefix(args[2], "-") {
			return false
		}
		if seen[picked[0]] = true; len(seen) > 10 {
			continue
		}
		p.theirs.send(encode(ask, args[1], picked[0]))
		answer := p.theirs.next()
		if value := leavesOf(answer); value == nil || answer == ":0\r\n" || group == 2 && shortest(value[0]) != shortest(picked[1]) {
			return false
		}
	}
	return true
}

func TestListsAnswerAsInRedis(t *testing.T) {
	// SORT ALPHA of Redis compares elements only up to their first NUL, and leaves the order of equal
	// ones open. So no two elements may differ only from there on, as "" and "\x00" do.
	element := func(d *draw) string {
		return strings.Replace(d.pick("x", "y", d.member(), d.member()), "\x00", "z\x00", 1)
	}
	compareFamily(t, family{
		templates: []string{
			"LPUSH|RPUSH key {element}", "LPUSH|RPUSH|LPUSHX|RPUSHX key {element}", "LPOP|RPOP key [count]",
			"LMPOP n1 key LEFT|RIGHT [COUNT count]", "LMPOP n2 key key LEFT|RIGHT [COUNT count]",
			"LMOVE key key LEFT|RIGHT LEFT|RIGHT", "RPOPLPUSH key key", "LLEN key", "LINDEX key index", "LRANGE key index index",
			"LPOS key element [RANK index] [COUNT count] [MAXLEN index]", "LSET key index element",
			"LINSERT key BEFORE|AFTER element element", "LREM key count element", "LTRIM key count index",
			"SORT|SORT_RO key [BY NOSORT] [LIMIT index index] [ASC|DESC] [ALPHA] [STORE key]",
			"BLPOP|BRPOP {key} timeout", "BLMOVE key key LEFT|RIGHT LEFT|RIGHT timeout", "BRPOPLPUSH key key timeout",
			"BLMPOP timeout n2 key key LEFT|RIGHT [COUNT count]",
		},
		words: words(map[string]func(*draw) string{"element": element}),
		fill:  filling("RPUSH", element),
		dump:  dumping("LRANGE", "0", "-1"),
		skip: func(args []string) bool {
			// Redis 7.0 negates this number in LREM and LPOS, which overflows. Redis 7.2 refuses it.
			return risky(args) || oneOf(args, "LREM LPOS") && slices.Contains(args, "-9223372036854775808") || sortOverflows(args)
		},
	})
}

// sortOverflows reports whether Redis 7.0 would add up a LIMIT beyond 64 bits.
func sortOverflows(args []string) bool {
	return oneOf(args, "SORT SORT_RO") && slices.Contains(args, "9223372036854775807")
}

func TestHashesAnswerAsInRedis(t *testing.T) {
	number := func(d *draw) string {
		return d.often(d.pick("1", "-7", "0.25", "1e3"), "9223372036854775807", "-9223372036854775808", "inf", "nan", "x", "")
	}
	compareFamily(t, family{
		templates: []string{
			"HSET|HMSET key {field value}", "HSETNX key field value", "HINCRBY|HINCRBYFLOAT key field number", "HDEL key {field}",
			"HGET|HEXISTS|HSTRLEN key field", "HMGET key {field}", "HLEN|HGETALL|HKEYS|HVALS key",
			"HRANDFIELD key [picks [WITHVALUES]]", "HSCAN key cursor [MATCH pattern] [COUNT many]",
		},
		words: words(map[string]func(*draw) string{"number": number}),
		fill:  filling("HSET", (*draw).member, commonWords["value"]),
		dump:  dumping("HGETALL"),
		skip:  risky,
		allows: func(args []string, got, want string) bool {
			return oneOf(args, "HGETALL") && sameUnordered(got, want, 2) || oneOf(args, "HKEYS HVALS") && sameUnordered(got, want, 1) ||
				oneOf(args, "HSCAN") && sameScan(args, got, want, 2) || oneOf(args, "HRANDFIELD") && sameShape(got, want)
		},
		mend: func(p *pair, args []string, got, _ string) bool {
			return !oneOf(args, "HRANDFIELD") || picksExist(p, args, got, "HGET")
		},
	})
}

func TestSetsAnswerAsInRedis(t *testing.T) {
	compareFamily(t, family{
		templates: []string{
			"SADD key {field}", "SREM key {field}", "SMOVE key key field", "SPOP key [count]", "SCARD|SMEMBERS key",
			"SISMEMBER key field", "SMISMEMBER key {field}", "SRANDMEMBER key [picks]", "SSCAN key cursor [MATCH pattern] [COUNT many]",
			"SUNION|SINTER|SDIFF {key}", "SUNIONSTORE|SINTERSTORE|SDIFFSTORE key {key}",
			"SINTERCARD n1 key [LIMIT count]", "SINTERCARD n2 key key [LIMIT count]",
		},
		words: words(map[string]func(*draw) string{}),
		fill:  filling("SADD", (*draw).member),
		dump:  dumping("SMEMBERS"),
		skip:  risky,
		allows: func(args []string, got, want string) bool {
			if oneOf(args, "SPOP") && got[0] == '~' && want[0] == '*' { // Redis 7.0 answers with an array if it takes all
				want = "~" + want[1:]
			}
			return oneOf(args, "SMEMBERS SUNION SINTER SDIFF") && sameUnordered(got, want, 1) ||
				oneOf(args, "SSCAN") && sameScan(args, got, want, 1) || oneOf(args, "SPOP SRANDMEMBER") && sameShape(got, want)
		},
		mend: func(p *pair, args []string, got, want string) bool {
			if taken := leavesOf(got); oneOf(args, "SPOP") && taken != nil {
				p.theirs.send(encode(append([]string{"SADD", args[1]}, leavesOf(want)...)...) + encode(append([]string{"SREM", args[1]}, taken...)...))
				p.theirs.next()
				return p.theirs.next() == ":"+strconv.Itoa(len(taken))+"\r\n"
			}
			return !oneOf(args, "SRANDMEMBER") || picksExist(p, args, got, "SISMEMBER")
		},
	})
}

// shortest returns a number with the fewest digits, and 0 for -0. Redis 7.0 writes 17 digits.
func shortest(text string) string {
	f, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	return strconv.FormatFloat(f+0, 'g', -1, 64)
}

// withShortest returns a reply with shortest applied to all its strings and doubles.
func withShortest(raw string) string {
	switch head, elems := elementsOf(raw); {
	case head != raw:
		for i := range elems {
			elems[i] = withShortest(elems[i])
		}
		return head + "\r\n" + strings.Join(elems, "")
	case raw[0] == ',':
		return "," + shortest(leavesOf(raw)[0]) + "\r\n"
	case raw[0] == '$' && raw != "$-1\r\n":
		return bulk(shortest(leavesOf(raw)[0]))
	}
	return raw
}

func TestSortedSetsAnswerAsInRedis(t *testing.T) {
	good := func(d *draw) string {
		return d.often(d.pick(strconv.Itoa(d.IntN(d.size+3)-2), strconv.FormatFloat(d.NormFloat64()*float64(d.size), 'g', -1, 64)),
			"inf", "-inf", "+Infinity", "-0", "1e308", "0x10", ".5", "4e-320")
	}
	score := func(d *draw) string { return d.often(good(d), "nan", "", "x", "1e400", "1e-400", " 1", "1_0", "1e") }
	bound := func(d *draw) string { return d.pick("", "", "(") + d.pick(score(d), score(d), "-inf", "+inf") }
	compareFamily(t, family{
		templates: []string{
			"ZADD key [NX|XX] [GT|LT] [CH] {score field}", "ZADD key [NX|XX] [GT|LT|XX] [INCR] score field", "ZINCRBY key score field",
			"ZREM key {field}", "ZPOPMIN|ZPOPMAX key [count]", "ZMPOP n2 key key MIN|MAX [COUNT count]", "ZCARD key",
			"ZSCORE|ZRANK|ZREVRANK key field", "ZMSCORE key {field}", "ZRANDMEMBER key [picks [WITHSCORES]]",
			"ZSCAN key cursor [MATCH pattern] [COUNT many]",
			"ZRANGE|ZREVRANGE key index index [REV] [WITHSCORES]", "ZRANGE key index index [BYLEX|REV] [LIMIT count count] [WITHSCORES]",
			"ZRANGE key bound bound BYSCORE [REV] [LIMIT count index] [WITHSCORES]",
			"ZRANGEBYSCORE|ZREVRANGEBYSCORE key bound bound [WITHSCORES] [LIMIT count index]",
			"ZRANGESTORE key key index index [REV]", "ZRANGESTORE key key bound bound BYSCORE [REV] [LIMIT count index]",
			"ZCOUNT|ZREMRANGEBYSCORE key bound bound", "ZREMRANGEBYRANK key index index",
			"ZUNION|ZINTER n2 operand operand [WEIGHTS score score] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
			"ZUNIONSTORE|ZINTERSTORE key 3 operand operand operand [WEIGHTS score score score] [AGGREGATE SUM|MIN|MAX]",
			"ZDIFF n2 operand operand [WITHSCORES]", "ZDIFFSTORE key n2 operand operand", "ZINTERCARD n2 operand operand [LIMIT count]",
			"BZPOPMIN|BZPOPMAX {key} timeout", "BZMPOP timeout n2 key key MIN|MAX [COUNT count]",
		},
		words: words(map[string]func(*draw) string{
			"score": score, "bound": bound, "operand": func(d *draw) string { return d.often(commonWords["key"](d), "set") },
		}),
		fill: func(d *draw, key string) [][]string {
			return slices.Concat(filling("ZADD", good, (*draw).member)(d, key), filling("SADD", (*draw).member)(d, "set"))
		},
		dump: dumping("ZRANGE", "0", "-1", "WITHSCORES"),
		skip: func(args []string) bool { // WITHSCORE is newer than Redis 7.0
			return risky(args) || oneOf(args, "ZRANK ZREVRANK") && len(args) > 3
		},
		allows: func(args []string, got, want string) bool {
			got, want = withShortest(got), withShortest(want)
			return got == want || oneOf(args, "ZSCAN") && sameScan(args, got, want, 2) || oneOf(args, "ZRANDMEMBER") && sameShape(got, want)
		},
		mend: func(p *pair, args []string, got, _ string) bool {
			return !oneOf(args, "ZRANDMEMBER") || picksExist(p, args, got, "ZSCORE")
		},
	})
}

// TestRangesOfMembersAnswerAsInRedis uses one score for all members, because Redis promises nothing
// otherwise.
func TestRangesOfMembersAnswerAsInRedis(t *testing.T) {
	bound := func(d *draw) string {
		return d.often(d.pick("["+d.member(), "("+d.member(), "-", "+"), "", "m", "-x", "[")
	}
	compareFamily(t, family{
		templates: []string{
			"ZRANGEBYLEX|ZREVRANGEBYLEX key bound bound [LIMIT count index]", "ZRANGE key bound bound BYLEX [REV] [LIMIT count index]",
			"ZRANGESTORE key key bound bound BYLEX [REV] [LIMIT count index]", "ZLEXCOUNT|ZLEXCOUNT|ZREMRANGEBYLEX key bound bound",
		},
		words: map[string]func(*draw) string{"bound": bound},
		fill:  filling("ZADD", func(*draw) string { return "7" }, (*draw).member),
		dump:  dumping("ZRANGE", "0", "-1"),
	})
}

func TestSortAnswersAsInRedis(t *testing.T) {
	compareFamily(t, family{
		templates: []string{
			"SORT|SORT_RO key [BY by] [LIMIT index index] [{GET get}] [ASC|DESC]", "SORT key [LIMIT count index] [GET get] [DESC] ALPHA [STORE target]",
			"SORT key BY unique [LIMIT count index] [DESC] ALPHA", "SORT key BY NOSORT [LIMIT count index] [GET get] [DESC] STORE target",
			"LRANGE target 0 -1",
		},
		words: map[string]func(*draw) string{
			"by":     func(d *draw) string { return d.pick("w*", "w*", "h*->f", "h*->none", "t*", "h*", "none*") },
			"get":    func(d *draw) string { return d.pick("#", "w*", "t*", "h*->f", "h*->", "w*->f", "*", "plain") },
			"unique": func(*draw) string { return "t*" }, // Redis leaves equal texts in any order
			"target": func(*draw) string { return "target" },
		},
		fill: func(d *draw, key string) (script [][]string) {
			for range min(d.size, 100) {
				n, weight := strconv.Itoa(d.IntN(2*d.size)), strconv.Itoa(d.IntN(9)-3)
				add := map[string][]string{"a": {"RPUSH", key, n}, "b": {"SADD", key, n}, "c": {"ZADD", key, weight, n}}[key]
				script = append(script, add, []string{"SET", "t" + n, "text" + n},
					[][]string{{"SET", "w" + n, weight + ".5"}, {"HSET", "h" + n, "f", weight}}[d.IntN(2)])
			}
			return script
		},
		dump: dumping("SORT"),
		skip: func(args []string) bool { // these orders are not defined
			by := slices.Index(args, "BY") + 1
			if by == 0 || by == len(args) {
				return sortOverflows(args)
			}
			return sortOverflows(args) || slices.Contains(args[by:], "BY") || slices.Contains(args, "ALPHA") && (args[by] != "t*" || args[1] == "other") ||
				args[1] == "b" && !strings.Contains(args[by], "*") && !slices.Contains(args, "STORE")
		},
	})
}

package resp

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Entries are added with explicit ids, and idle times are either 0 or long, so that no reply
// depends on the clock but for the times in it.
var (
	growingStream = []string{
		"XADD key [NOMKSTREAM] new {name value}", "XADD key id name value", "XLEN key",
		"XRANGE key bound bound [COUNT count]", "XREVRANGE key bound bound [COUNT count]",
		"XREAD [COUNT count] [BLOCK wait] STREAMS key after", "XREAD [NOACK] [COUNT count] STREAMS key key after after",
		"XREADGROUP GROUP group consumer [COUNT count] [BLOCK wait] [NOACK] STREAMS key history",
		"XREADGROUP GROUP group consumer COUNT count STREAMS key key history history",
		"XGROUP CREATE key group after [MKSTREAM] [ENTRIESREAD count]", "XGROUP DESTROY key group",
		"XGROUP CREATECONSUMER|DELCONSUMER key group consumer", "XACK key group {id}",
		"XPENDING key group", "XPENDING key group [IDLE idle] bound bound count [consumer]",
		"XCLAIM key group consumer idle {id} [IDLE|TIME ago] [RETRYCOUNT count] [FORCE] [JUSTID]",
		"XAUTOCLAIM key group consumer idle bound [COUNT count] [JUSTID]",
		"XINFO STREAM key [FULL [COUNT count]]", "XINFO GROUPS key", "XINFO CONSUMERS key group",
	}
	shrinkingStream = []string{
		"XADD key MAXLEN [=] keep new name value", "XADD key MINID [=] id [LIMIT count] new name value",
		"XADD key MAXLEN ~ 100000 [LIMIT count] new name value", "XTRIM key MAXLEN [=] keep", "XTRIM key MINID id", "XDEL key {id}",
		"XSETID key new [ENTRIESADDED keep] [MAXDELETEDID id]", "XGROUP SETID key group after [ENTRIESREAD count]",
		"XCLAIM key group consumer 0 id LASTID id",
	}
)

// TestStreamsAnswerAsInRedis leaves out the lag and entries-read, which Redis 7.0 gets wrong after
// entries are removed.
func TestStreamsAnswerAsInRedis(t *testing.T) {
	compareFamily(t, streamFamily(slices.Concat(growingStream, shrinkingStream), "lag", "entries-read"))
}

func TestLagIsThatOfRedis(t *testing.T) {
	f := streamFamily(growingStream)
	f.words["after"] = func(d *draw) string { return d.pick("0", "$") }
	skip := f.skip
	f.skip = func(args []string) bool { return skip(args) || slices.Contains(args, "ENTRIESREAD") }
	compareFamily(t, f)
}

func streamFamily(templates []string, ignored ...string) family {
	newest := 100_000
	id := func(d *draw) string {
		old := strconv.Itoa(d.IntN(d.size + 2))
		return d.often(d.pick(old, old+"-0", old+"-1", strconv.Itoa(newest-d.IntN(9))+"-7"),
			"0-0", "", "x", "1-", "-1", "1-2-3", "+1", " 01-01", "18446744073709551616", "-", "+", "$", "(1")
	}
	return family{
		templates: templates,
		words: map[string]func(*draw) string{
			"id": id,
			"new": func(d *draw) string {
				newest += d.IntN(2)
				return strconv.Itoa(newest) + d.pick("-7", "-*")
			},
			"bound": func(d *draw) string {
				return d.often(d.pick("-", "+", id(d), "("+id(d)), "(0-0", "(18446744073709551615-18446744073709551615", "(")
			},
			"after":    func(d *draw) string { return d.often(d.pick(id(d), "0", "$"), ">") },
			"history":  func(d *draw) string { return d.pick(">", ">", "0", id(d)) },
			"name":     func(d *draw) string { return d.often("f", "g", "") },
			"group":    func(d *draw) string { return d.often("g", "h", "", "a\r\nb") },
			"consumer": func(d *draw) string { return d.often(d.pick("ann", "bob"), "eve", "") },
			"keep":     func(d *draw) string { return d.often(strconv.Itoa(d.IntN(2*d.size)), "0", "-1", "x") },
			"wait":     func(d *draw) string { return d.pick("1", "-1", "x") },
			"idle":     func(d *draw) string { return d.often(d.pick("0", "0", "1000000"), "-5", "x") },
			"ago":      func(d *draw) string { return d.often("5000000", "0", "-1", "9000000000000000", "x") },
		},
		fill: fillStream,
		dump: func(key string) []string { return []string{"XINFO", "STREAM", key, "FULL", "COUNT", "0"} },
		skip: func(args []string) bool {
			return unsteady(args) || oneOf(args, "XREAD XREADGROUP") && slices.Contains(args, "+") // an id since Redis 7.4
		},
		allows: func(args []string, got, want string) bool { return sameIn72(args, got, want, ignored) },
		mend:   createConsumers,
	}
}

func fillStream(d *draw, key string) (script [][]string) {
	for i := 1; i <= d.size; i++ {
		script = append(script, []string{"XADD", key, strconv.Itoa(i), d.often("f", "g"), d.member()})
	}
	script = append(script, []string{"XGROUP", "CREATE", key, "g", "0"})
	for range 4 {
		script = append(script, []string{"XREADGROUP", "GROUP", "g", d.pick("ann", "bob"), "COUNT", strconv.Itoa(1 + d.IntN(1+d.size/3)), "STREAMS", key, ">"})
	}
	return script
}

// unsteady reports whether a command waits, or depends on the clock or on how entries are packed.
func unsteady(args []string) bool {
	for i, arg := range args[1:] {
		before := args[i]
		n, err := strconv.Atoi(arg)
		isIdle := i == 3 && oneOf(args, "XCLAIM XAUTOCLAIM") || before == "IDLE" && oneOf(args, "XPENDING")
		if err == nil && (before == "BLOCK" && n >= 0 && n != 1 || isIdle && n > 0 && n < 1_000_000) ||
			before == "~" && (arg != "100000" || args[i-1] != "MAXLEN") {
			return true
		}
	}
	// Redis 7.0 lets XSETID go below a deleted id.
	return oneOf(args, "XSETID") && len(args) > 2 && !strings.HasSuffix(args[2], "-*") && !strings.HasSuffix(args[2], "-7")
}

// sameIn72 compares two replies but for their times, and for what Redis 7.2 has changed.
func sameIn72(args []string, got, want string, ignored []string) bool {
	if strings.HasPrefix(want, "-ERR Unbalanced XREAD") {
		return strings.HasPrefix(got, "-ERR Unbalanced '"+strings.ToLower(args[0])+"'")
	}
	ignored = append(ignored[:len(ignored):len(ignored)], "idle", "inactive", "seen-time", "active-time", "radix-tree-keys", "radix-tree-nodes")
	return oneOf(args, "XINFO XPENDING") && timeless(got, ignored) == timeless(want, ignored)
}

// timeless returns a reply without some fields, and without the times of pending entries.
func timeless(raw string, ignored []string) string {
	head, elems := elementsOf(raw)
	if head == raw {
		return raw
	}
	if n := len(elems); n >= 3 && n <= 4 && elems[n-1][0] == ':' && elems[n-2][0] == ':' {
		elems[n-2] = ":time"
	}
	var kept []string
	for i := 0; i < len(elems); i++ {
		if i%2 == 0 && elems[i][0] == '$' && slices.Contains(ignored, strings.Join(leavesOf(elems[i]), "")) {
			i++
		} else {
			kept = append(kept, timeless(elems[i], ignored))
		}
	}
	return head[:1] + "(" + strings.Join(kept, "") + ")"
}

// createConsumers does what Redis does since 7.2: a call creates its consumer even if it gets
// nothing.
func createConsumers(p *pair, args []string, got, _ string) bool {
	var keys, names []string
	switch {
	case got[0] == '-':
	case oneOf(args, "XCLAIM XAUTOCLAIM"):
		keys, names = args[1:2], args[2:4]
	case oneOf(args, "XREADGROUP"):
		at := slices.Index(args, "GROUP") + 1
		rest := args[at+2:]
		rest = rest[slices.Index(rest, "STREAMS")+1:]
		keys, names = rest[:len(rest)/2], args[at:at+2]
	}
	for _, key := range keys {
		p.theirs.send(encode("XGROUP", "CREATECONSUMER", key, names[0], names[1]))
		p.theirs.next()
	}
	return true
}

package model

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

// inRESP2 returns a reply as harness.Redis would.
func inRESP2(r command.Reply) any {
	switch r.Kind() {
	case command.KindSimple:
		return harness.SimpleString(r.Text())
	case command.KindError, command.KindNone:
		return harness.RedisError(r.Text())
	case command.KindInt, command.KindBool:
		return r.Int()
	case command.KindBulk:
		return string(r.Bytes())
	case command.KindVerbatim:
		return r.Text()
	case command.KindDouble:
		return string(r.AppendFloat(nil))
	case command.KindNil, command.KindNilArray:
		return nil
	}
	list := make([]any, 0, r.Len())
	for elem := range r.All() {
		list = append(list, inRESP2(elem))
	}
	return list
}

func show(reply any) string {
	switch reply := reply.(type) {
	case string:
		return fmt.Sprintf("%.40q", reply)
	case []any:
		parts := make([]string, len(reply))
		for i := range reply {
			parts[i] = show(reply[i])
		}
		return fmt.Sprintf("%d:%v", len(reply), parts)
	}
	return fmt.Sprint(reply)
}

// byChance reports whether only the reply to a write tells its effect.
func byChance(args []string) bool {
	return args[0] == "SPOP" || args[0] == "XADD" && slices.Contains(args, "*")
}

// Exact reports whether a command has only one right reply, so that a script may wrap it.
func Exact(args []string) bool { return !byChance(args) && loose[grammar.Row(args).Name] == nil }

// Undoable reports whether a command may stand in a step that is taken back: a preview takes it,
// and its effect does not depend on chance.
func Undoable(args []string) bool {
	return !byChance(args) && command.TxPreview.Refuses(grammar.Row(args)) == nil
}

// compare runs a command, and returns how the reply of a node differs.
func (m *Model) compare(db int, args []string, got any) error {
	if _, failed := got.(harness.RedisError); byChance(args) && !failed && got != nil {
		return m.follow(db, args, got)
	}
	name := grammar.Row(args).Name
	switch name {
	case "dbsize":
		args = []string{"KEYS", "*"}
	case "scan":
		args = append(slices.Clone(args), "COUNT", "1000000")
	}
	want, err := m.runByLaw(db, args)
	if err != nil {
		return err
	}
	_, fails := want.(harness.RedisError)
	fits := loose[name]
	if fits == nil || fails {
		fits = func(_ *Model, got, want any) bool { return reflect.DeepEqual(got, want) }
	}
	if fits(m, got, want) {
		return nil
	}
	return fmt.Errorf("the reply is %.400s, and not %.400s", show(got), show(want))
}

// follow makes the choice that a node has made.
func (m *Model) follow(db int, args []string, got any) error {
	if id, _ := got.(string); args[0] == "XADD" {
		args = slices.Clone(args)
		args[slices.Index(args, "*")] = id
		return m.compare(db, args, got)
	}
	if want := m.try(db, args); !sameShape(m, got, want) {
		return fmt.Errorf("the reply is %.400s, and not like %.400s", show(got), show(want))
	}
	if taken := leaves(got); len(taken) > 0 {
		return m.compare(db, append([]string{"SREM", args[1]}, taken...), int64(len(taken)))
	}
	return nil
}

// leaves returns the strings in a reply.
func leaves(reply any) (all []string) {
	switch reply := reply.(type) {
	case string:
		return []string{reply}
	case []any:
		all = make([]string, 0, len(reply))
		for _, elem := range reply {
			all = append(all, leaves(elem)...)
		}
	}
	return all
}

// A node's clock may be wrong by less than slackSeconds. Package grammar's times are days apart.
const slackSeconds = 3 * 60 * 60

// loose says, for the commands that have several right replies, whether a reply fits the model's.
var loose = map[string]func(m *Model, got, want any) bool{
	"ttl": within(slackSeconds), "expiretime": within(slackSeconds), "httl": within(slackSeconds), "hexpiretime": within(slackSeconds),
	"pttl": withinMillis, "pexpiretime": withinMillis, "hpttl": withinMillis, "hpexpiretime": withinMillis,
	"xpending": withinMillis, "xinfo|stream": withinMillis, "xinfo|consumers": withinMillis,

	"getrev": anyRevisions, "range": anyRevisions,

	"sunion": anyOrder, "sinter": anyOrder, "sdiff": anyOrder,

	"srandmember": sameShape, "hrandfield": sameShape, "zrandmember": sameShape,
	"dump": sameShape, "memory|usage": sameShape, // a stream has times, and a node has other forms

	// These also see the keys of other clients.
	"keys": func(m *Model, got, want any) bool { return slices.Equal(m.own(got), m.own(want)) },
	"scan": func(m *Model, got, want any) bool {
		found, all := m.own(got), m.own(want)
		if words := leaves(got); len(words) == 0 || words[0] == "0" {
			return len(words) > 0 && slices.Equal(found, all)
		}
		return !slices.ContainsFunc(found, func(key string) bool { return !slices.Contains(all, key) })
	},
	"dbsize": func(_ *Model, got, want any) bool {
		n, counted := got.(int64)
		return counted && n >= int64(len(leaves(want)))
	},
	"randomkey": func(_ *Model, got, want any) bool {
		_, isKey := got.(string)
		return isKey || got == nil && want == nil
	},
}

// own returns the keys in a reply that have the model's prefix, in order, and each once.
func (m *Model) own(reply any) []string {
	keys := slices.DeleteFunc(leaves(reply), func(key string) bool { return !strings.HasPrefix(key, m.prefix) })
	slices.Sort(keys)
	return slices.Compact(keys)
}

func anyOrder(m *Model, got, want any) bool {
	return sameShape(m, got, want) && slices.Equal(slices.Sorted(slices.Values(leaves(got))), slices.Sorted(slices.Values(leaves(want))))
}

func sameShape(_ *Model, got, want any) bool {
	return reflect.TypeOf(got) == reflect.TypeOf(want) && len(leaves(got)) == len(leaves(want))
}

var withinMillis = within(1000 * slackSeconds)

// within lets numbers that are not negative differ by so much.
func within(slack int64) func(*Model, any, any) bool {
	return func(_ *Model, got, want any) bool {
		return equalBut(got, want, func(a, b int64) bool { return a == b || min(a, b) >= 0 && max(a-b, b-a) <= slack })
	}
}

// anyRevisions leaves numbers out. The model has no log, and a pending write has the revision -1.
func anyRevisions(_ *Model, got, want any) bool {
	return equalBut(got, want, func(int64, int64) bool { return true })
}

// equalBut compares two replies, and their numbers with a function.
func equalBut(got, want any, sameNumber func(a, b int64) bool) bool {
	switch want := want.(type) {
	case int64:
		n, isNumber := got.(int64)
		return isNumber && sameNumber(n, want)
	case []any:
		list, isList := got.([]any)
		return isList && slices.EqualFunc(list, want, func(a, b any) bool { return equalBut(a, b, sameNumber) })
	}
	return reflect.DeepEqual(got, want)
}

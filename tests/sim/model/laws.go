package model

// The model keeps collections in the product's trees. A law says with slices what a command does to
// the members, so a mistake of the trees shows although the nodes make the same one.

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

// member is an element of a list, a member with its score, a field with its value, or the id of an
// entry.
type member struct{ name, value string }

func (m member) score() float64 { return number(m.value) }

// law returns the members after a command that has succeeded. args begins after the key. Unless
// reply is nil, the command must answer it. A law may modify its arguments.
type law func(all []member, args []string) (after []member, reply any)

var laws = map[string]law{
	"LLEN": count, "HLEN": count, "SCARD": count, "ZCARD": count, "XLEN": count,
	"HDEL": remove, "SREM": remove, "ZREM": remove,
	"LPOP": popFirst, "ZPOPMIN": popFirst, "RPOP": popLast, "ZPOPMAX": popLast,

	"RPUSH": func(all []member, args []string) ([]member, any) { return count(append(all, named(args, 1)...), nil) },
	"LPUSH": func(all []member, args []string) ([]member, any) {
		slices.Reverse(args)
		return count(append(named(args, 1), all...), nil)
	},
	"LTRIM": func(all []member, args []string) ([]member, any) {
		from, to := ranks(len(all), args)
		return all[from:to], nil
	},
	"LRANGE": func(all []member, args []string) ([]member, any) {
		from, to := ranks(len(all), args)
		return all, names(all[from:to])
	},
	"LSET": func(all []member, args []string) ([]member, any) {
		all[(int(number(args[0]))+len(all))%len(all)].name = args[1]
		return all, nil
	},
	"LINSERT": func(all []member, args []string) ([]member, any) {
		i := indexOf(all, args[1])
		if i < 0 {
			return all, nil
		}
		if args[0] == "AFTER" {
			i++
		}
		return count(slices.Insert(all, i, member{name: args[2]}), nil)
	},

	"HSET": func(all []member, args []string) ([]member, any) { return put(all, named(args, 2)) },
	"SADD": func(all []member, args []string) ([]member, any) { return put(all, named(args, 1)) },
	"SISMEMBER": func(all []member, args []string) ([]member, any) {
		return all, int64(min(indexOf(all, args[0])+1, 1))
	},

	"ZRANK": func(all []member, args []string) ([]member, any) {
		if i := indexOf(all, args[0]); i >= 0 && len(args) == 1 {
			return all, int64(i)
		}
		return all, nil
	},
	"ZREMRANGEBYRANK": func(all []member, args []string) ([]member, any) {
		from, to := ranks(len(all), args)
		return slices.Delete(all, from, to), int64(to - from)
	},
	"ZREMRANGEBYSCORE": removeScores,
	"ZCOUNT": func(all []member, args []string) ([]member, any) {
		_, n := removeScores(slices.Clone(all), args)
		return all, n
	},

	"XDEL": func(all []member, args []string) ([]member, any) {
		for i := range args {
			args[i] += "-0"
		}
		return remove(all, args)
	},
}

// runByLaw is run, and returns an error if the command breaks its law.
func (m *Model) runByLaw(db int, args []string) (reply any, err error) {
	check := laws[args[0]]
	if check == nil {
		return m.run(db, args), nil
	}
	group := grammar.Row(args).Group
	before := m.members(db, group, args[1])
	reply = m.run(db, args)
	if _, failed := reply.(harness.RedisError); failed {
		return reply, nil
	}
	n := len(before)
	want, wantReply := check(before, slices.Clone(args[2:]))
	if wantReply != nil && !reflect.DeepEqual(reply, wantReply) {
		return reply, fmt.Errorf("package command answers %.200s for %d members, and not %.200s", show(reply), n, show(wantReply))
	}
	if got := m.members(db, group, args[1]); !slices.Equal(got, inOrder(group, want)) {
		return reply, fmt.Errorf("package command leaves %d of %d members, which are not the right %d", len(got), n, len(want))
	}
	return reply, nil
}

// members returns nil for a key of another type.
func (m *Model) members(db int, group, key string) (all []member) {
	switch group {
	case "list":
		return named(leaves(m.run(db, []string{"LRANGE", key, "0", "-1"})), 1)
	case "hash":
		return inOrder(group, named(leaves(m.run(db, []string{"HGETALL", key})), 2))
	case "set":
		return inOrder(group, named(leaves(m.run(db, []string{"SMEMBERS", key})), 1))
	case "sorted-set":
		return named(leaves(m.run(db, []string{"ZRANGE", key, "0", "-1", "WITHSCORES"})), 2)
	}
	entries, _ := m.run(db, []string{"XRANGE", key, "-", "+"}).([]any)
	for _, entry := range entries {
		all = append(all, member{name: leaves(entry)[0]})
	}
	return all
}

// inOrder sorts the members of the types whose order means nothing.
func inOrder(group string, all []member) []member {
	if group == "hash" || group == "set" {
		slices.SortFunc(all, func(a, b member) int { return cmp.Compare(a.name, b.name) })
	}
	return all
}

// named makes a member of each word, or of each two.
func named(words []string, size int) (all []member) {
	for chunk := range slices.Chunk(words, size) {
		all = append(all, member{chunk[0], strings.Join(chunk[1:], "")})
	}
	return all
}

func names(all []member) []any {
	list := make([]any, len(all))
	for i, m := range all {
		list[i] = m.name
	}
	return list
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(strings.TrimPrefix(text, "("), 64) // the command has taken it
	return n
}

func indexOf(all []member, name string) int {
	return slices.IndexFunc(all, func(m member) bool { return m.name == name })
}

// ranks returns the half-open range that two ranks name.
func ranks(n int, args []string) (from, to int) {
	from, last := int(number(args[0])), int(number(args[1]))
	if from < 0 {
		from = max(from+n, 0)
	}
	if last < 0 {
		last += n
	}
	from = min(from, n)
	return from, max(from, min(last+1, n))
}

func count(all []member, _ []string) ([]member, any) { return all, int64(len(all)) }

func put(all, more []member) ([]member, any) {
	n, places := len(all), map[string]int{}
	for i, m := range all {
		places[m.name] = i
	}
	for _, m := range more {
		if i, found := places[m.name]; found {
			all[i] = m
		} else {
			places[m.name], all = len(all), append(all, m)
		}
	}
	return all, int64(len(all) - n)
}

func removeIf(all []member, test func(member) bool) ([]member, any) {
	left := slices.DeleteFunc(all, test)
	return left, int64(len(all) - len(left))
}

func remove(all []member, args []string) ([]member, any) {
	gone := map[string]bool{}
	for _, name := range args {
		gone[name] = true
	}
	return removeIf(all, func(m member) bool { return gone[m.name] })
}

func removeScores(all []member, args []string) ([]member, any) {
	least, most := number(args[0]), number(args[1])
	return removeIf(all, func(m member) bool {
		score := m.score()
		if args[0][0] == '(' && score == least || args[1][0] == '(' && score == most {
			return false
		}
		return least <= score && score <= most
	})
}

func popped(all []member, args []string) int {
	if len(args) == 0 {
		return min(1, len(all))
	}
	return min(int(number(args[0])), len(all))
}

func popFirst(all []member, args []string) ([]member, any) { return all[popped(all, args):], nil }

func popLast(all []member, args []string) ([]member, any) {
	return all[:len(all)-popped(all, args)], nil
}

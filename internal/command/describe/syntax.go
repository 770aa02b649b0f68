package describe

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// tokenize splits the syntax line of a Spec at spaces, and returns brackets and bars as words of
// their own. A line consists of
//
//	name, TOKEN or TOKEN name   one argument; a TOKEN is in upper case
//	a|b|c                       one of several arguments
//	[a b]                       optional arguments
//	[a b ...]                   optional arguments that may be repeated
//
// A test checks the lines of all commands, so parse does not look for mistakes.
func tokenize(line string) []string {
	for _, mark := range []string{"[", "]", "|"} {
		line = strings.ReplaceAll(line, mark, " "+mark+" ")
	}
	return strings.Fields(line)
}

// argument is one node of the tree of COMMAND DOCS, which redis-cli uses for its hints.
type argument struct {
	name, kind, token string
	flags             []string
	inner             []argument
}

// parse returns the arguments before the next "]", and the words after it.
func parse(words []string) (args []argument, rest []string) {
	for len(words) > 0 {
		switch words[0] {
		case "]":
			return args, words[1:]
		case "[":
			var inner []argument
			inner, words = parse(words[1:])
			args = appendOptional(args, inner)
		case "|":
			last := &args[len(args)-1]
			if last.kind != "oneof" {
				*last = argument{name: "choice", kind: "oneof", inner: []argument{*last}}
			}
			var next argument
			next, words = parseOne(words[1:])
			last.inner = append(last.inner, next)
		default:
			var next argument
			next, words = parseOne(words)
			args = append(args, next)
		}
	}
	return args, nil
}

func parseOne(words []string) (a argument, rest []string) {
	isToken := func(i int) bool { return i == len(words) || words[i] == strings.ToUpper(words[i]) }
	switch {
	case !isToken(0):
		return argument{name: words[0], kind: "string"}, words[1:]
	case !isToken(1):
		return argument{name: words[1], kind: "string", token: words[0]}, words[2:]
	}
	return argument{name: strings.ToLower(words[0]), kind: "pure-token", token: words[0]}, words[1:]
}

// appendOptional adds "[inner]". If inner repeats the last arguments ("key [key ...]"),
// appendOptional marks them as repeatable instead.
func appendOptional(args, inner []argument) []argument {
	flags := []string{"optional"}
	if n := len(inner) - 1; inner[n].name == "..." {
		inner, flags = inner[:n], append(flags, "multiple")
		before := len(args) - n
		if before >= 0 && slices.EqualFunc(inner, args[before:], func(a, b argument) bool { return a.name == b.name }) {
			args, flags = args[:before], flags[1:]
		}
	}
	a := inner[0]
	if len(inner) > 1 {
		a = argument{name: "data", kind: "block", inner: inner}
	}
	a.flags = append(flags, a.flags...)
	return append(args, a)
}

func replies(list []argument) command.Reply {
	var out []command.Reply
	for _, a := range list {
		pairs := []command.Reply{command.BulkString("name"), command.BulkString(a.name), command.BulkString("type"), command.BulkString(a.kind)}
		if a.token != "" {
			pairs = append(pairs, command.BulkString("token"), command.BulkString(a.token))
		}
		if a.flags != nil {
			pairs = append(pairs, command.BulkString("flags"), simpleSet(a.flags))
		}
		if a.inner != nil {
			pairs = append(pairs, command.BulkString("arguments"), replies(a.inner))
		}
		out = append(out, command.Map(pairs...))
	}
	return command.Array(out...)
}

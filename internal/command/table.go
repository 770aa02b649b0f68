package command

import (
	"slices"
	"strings"
)

const (
	write       = "write"
	writeFast   = "write fast"
	grow        = "write denyoom" // may need more memory
	growFast    = "write denyoom fast"
	read        = "readonly"
	readFast    = "readonly fast"
	session     = "loading stale fast"
	scripting   = "noscript stale skip_monitor no_mandatory_keys"
	transacting = "noscript loading stale fast allow_busy"
	admin       = "admin loading stale"
	handshake   = "noscript loading stale fast no_auth allow_busy"
	subscribing = "pubsub noscript loading stale"
)

// table holds every command, sorted by name. Flags, arity and key positions are those of Redis 7.4.
var table = sorted(slices.Concat(
	stringRows, counterRows, lcsRows, bitmapRows, bitfieldRows, keyRows, expireRows, scanRows, rangeRows, changesRows,
	listRows, hashRows, hashExpireRows, hashExRows, setRows, zsetRows, zrangeRows, algebraRows, sortRows, blockingRows,
	leaseRows, streamRows, dumpRows, hyperLogLogRows, geoRows,
	consulRows, etcdRows,
	transactionRows, onceRows, scriptingRows, functionRows, connectionRows, nodeRows, pubsubRows,
))

// row describes a command. The options are traits, and the results of in, wraps, differs and reach.
func row(name string, arity int, class Class, flags string, keys []keyRange, group, since, syntax, summary string, run func(Tx, [][]byte) Reply, options ...option) *Spec {
	s := &Spec{
		Name: name, Arity: arity, Class: class, Flags: strings.Fields(flags),
		Group: group, Since: since, Syntax: syntax, Summary: summary, Run: run,
	}
	s.setKeys(keys)
	if class == Write && !s.has("denyoom") && !s.has("no_mandatory_keys") {
		s.traits |= takenWhenFull
	}
	for _, o := range options {
		o.apply(s)
	}
	return s
}

// option is a part of a row that most commands lack.
type option interface{ apply(s *Spec) }

// in names an ACL category that does not follow from the class, the group or the flags.
type in string

func (category in) apply(s *Spec) { s.categories = append(s.categories, string(category)) }

// wraps is the position at which another command begins among the arguments.
type wraps int

func (at wraps) apply(s *Spec) { s.inner = int(at) }

// secretAfter has the words, in upper case, that a password follows.
type secretAfter []string

func (words secretAfter) apply(s *Spec) { s.secretAfter = words }

// differs is Spec.Difference.
type differs string

func (text differs) apply(s *Spec) { s.Difference = string(text) }

func carried(s, carrier *Spec) *Spec {
	s.Carrier = carrier
	return s
}

func script(s *Spec) *Spec {
	s.Script = true
	return s
}

func container(s *Spec, subs ...*Spec) *Spec {
	s.Subs = subs
	return s
}

// explained adds HELP to a container: the syntax and the summaries of its subcommands, as in Redis.
func explained(s *Spec) *Spec {
	var help Reply
	group := s.Group
	if group == "pubsub" { // as in Redis, this HELP is not in the category of its container
		group = "server"
	}
	s.Subs = append(s.Subs, row(s.Name+"|help", 2, Connection, "loading stale", noKeys, group, s.Since, "",
		"Print this help.", func(Tx, [][]byte) Reply { return help }))
	if s.InCategory("connection") {
		in("connection").apply(s.Subs[len(s.Subs)-1])
	}
	lines := []Reply{Simple(strings.ToUpper(s.Name) + " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:")}
	for _, sub := range s.Subs {
		_, name, _ := strings.Cut(sub.Name, "|")
		lines = append(lines, Simple(strings.TrimSpace(strings.ToUpper(name)+" "+sub.Syntax)), Simple("    "+sub.Summary))
	}
	help = Array(lines...)
	return s
}

func sorted(specs []*Spec) []*Spec {
	slices.SortFunc(specs, func(a, b *Spec) int { return strings.Compare(a.Name, b.Name) })
	return specs
}

// All lists the commands by name. The slice and what it points to must not be modified.
func All() []*Spec { return table }

var byName = indexed(table)

func indexed(specs []*Spec) map[string]*Spec {
	m := make(map[string]*Spec, len(specs))
	for _, s := range specs {
		m[s.Name] = s
	}
	return m
}

// maxNameBytes is enough for the longest name, georadiusbymember_ro. Find ignores longer names.
const maxNameBytes = 24

// Find returns the command of that name, whatever its case. It does not allocate.
func Find(name []byte) (*Spec, bool) {
	var lower [maxNameBytes]byte
	if len(name) > len(lower) {
		return nil, false
	}
	for i, c := range name {
		if 'A' <= c && c <= 'Z' {
			c |= 0x20
		}
		lower[i] = c
	}
	spec, ok := byName[string(lower[:len(name)])]
	return spec, ok
}

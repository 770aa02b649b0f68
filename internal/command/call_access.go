package command

// This file says where the keys of a command are among its arguments, and what it does with each.

import (
	"iter"
	"slices"
	"strings"
)

// Access says what a command does with one key.
type Access uint16

// The first eight bits are the flags of COMMAND GETKEYSANDFLAGS, in the order of accessWords.
const (
	flagRO     Access = 1 << iota // changes nothing
	flagRW                        // changes the value, and needs the present one
	flagOW                        // writes the key without a look at its value
	flagRM                        // deletes the key without a look at its value
	flagAccess                    // reveals something about the value, in the reply or in another key
	flagUpdate
	flagInsert
	flagDelete

	creates  // the key may exist afterwards although it did not before
	logged   // the log gets the key's whole value, however small the change
	prefixed // the argument stands for all keys that begin with it
)

var accessWords = strings.Fields("RO RW OW RM access update insert delete")

// A row uses one of these, and adds creates and logged where they apply.
const (
	looks      = flagRO // at the existence, the type or the length
	reads      = flagRO | flagAccess
	overwrites = flagOW | flagUpdate | creates
	inserts    = flagOW | flagInsert | creates
	appends    = flagRW | flagInsert | creates
	updates    = flagRW | flagUpdate
	changes    = flagRW | flagAccess | flagUpdate
	takes      = flagRW | flagAccess | flagDelete
	deletes    = flagRM | flagDelete
)

// Reads reports whether the command reveals a part of the value, in its reply or in another key.
// Whether the key exists, and how long its value is, does not count.
func (a Access) Reads() bool { return a&flagAccess != 0 }

// Writes reports whether the command may change or delete the key.
func (a Access) Writes() bool { return a&flagRO == 0 }

// Prefix reports whether the argument stands for all keys that begin with it.
func (a Access) Prefix() bool { return a&prefixed != 0 }

// String returns the words of COMMAND GETKEYSANDFLAGS, such as "RW access update".
func (a Access) String() string {
	var words []string
	for i, word := range accessWords {
		if a&(1<<i) != 0 {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// KeysOf yields the position of each key in args, and what the command does with that key. The
// caller must have checked the number of arguments. If a count of keys is wrong, KeysOf leaves that
// list out, and the command answers with an error. A range loop over KeysOf does not allocate.
func (s *Spec) KeysOf(args [][]byte) iter.Seq2[int, Access] {
	return func(yield func(int, Access) bool) { s.eachKey(args, yield) }
}

func (s *Spec) eachKey(args [][]byte, yield func(int, Access) bool) {
	ranges := s.keys
	if ranges == nil && s.FirstKey != 0 { // another package has built the Spec
		ranges = []keyRange{{first: s.FirstKey, last: s.LastKey, step: s.Step, access: s.usualAccess()}}
	}
	for r := range ranges {
		keys := &ranges[r]
		if keys.next != nil {
			for i, access := keys.next(args, 0); i > 0; i, access = keys.next(args, i) {
				if !yield(i, access) {
					return
				}
			}
			continue
		}
		first, last, access := keys.first, keys.last, keys.access
		if keys.locate != nil {
			first, last = keys.locate(args)
		} else if last < 0 {
			last += len(args)
		}
		if keys.accessBy != nil && first < len(args) {
			access = keys.accessBy(args)
		}
		for i := first; i <= last && i < len(args); i += keys.step {
			if !yield(i, access) {
				return
			}
		}
	}
}

// HasKeys reports whether the command's arguments can contain keys.
func (s *Spec) HasKeys() bool { return s.keys != nil || s.FirstKey != 0 }

// KeyFlags returns what a command does with the key at args[i], in the words of COMMAND
// GETKEYSANDFLAGS. For all keys of a command, KeysOf is faster.
func (s *Spec) KeyFlags(args [][]byte, i int) string {
	found := s.usualAccess()
	for at, access := range s.KeysOf(args) {
		if at == i {
			found = access
			break
		}
	}
	return found.String()
}

// usualAccess is the most that a command of its class can do with a key.
func (s *Spec) usualAccess() Access {
	if s.Class == Write && !s.has("readonly") {
		return changes | creates
	}
	return reads
}

// keyRange is a run of keys that a command treats alike. A row lists its ranges in the order of the
// arguments.
type keyRange struct {
	first, last, step int // a negative last counts from the end
	access            Access

	locate   func(args [][]byte) (first, last int) // if set, replaces first and last
	accessBy func(args [][]byte) Access            // if set, replaces access
	// next, if set, replaces all other fields. It returns the key that follows the one at args[after],
	// or the first key if after is 0. It returns 0 at the end.
	next func(args [][]byte, after int) (int, Access)
}

// setKeys stores the ranges, and derives what COMMAND INFO says about them.
func (s *Spec) setKeys(ranges []keyRange) {
	s.keys = ranges
	for _, r := range ranges {
		switch {
		case r.locate != nil, r.next != nil:
		case s.FirstKey == 0:
			s.FirstKey, s.LastKey, s.Step = r.first, r.last, r.step
		default:
			s.LastKey = r.last
		}
	}
	if slices.ContainsFunc(ranges, func(r keyRange) bool { return r.locate != nil || r.next != nil }) {
		s.Flags = append(s.Flags, "movablekeys")
	}
}

// The rest of this file builds the ranges of a row. slices.Concat joins several.

var noKeys []keyRange

func keysAt(first, last, step int, a Access) []keyRange {
	return []keyRange{{first: first, last: last, step: step, access: a}}
}

func oneKey(a Access) []keyRange     { return keysAt(1, 1, 1, a) }
func subKey(a Access) []keyRange     { return keysAt(2, 2, 1, a) }  // after a subcommand
func allKeys(a Access) []keyRange    { return keysAt(1, -1, 1, a) } // all arguments
func pairs(a Access) []keyRange      { return keysAt(1, -1, 2, a) } // key value key value …
func twoKeys(a, b Access) []keyRange { return slices.Concat(oneKey(a), keysAt(2, 2, 1, b)) }

// oneKeyBy is oneKey for a command whose options decide what it does with the key.
func oneKeyBy(access func(args [][]byte) Access) []keyRange {
	return []keyRange{{first: 1, last: 1, step: 1, accessBy: access}}
}

// counted is a list of keys that follows its length, which is args[at], as in EVAL.
func counted(at int, a Access) []keyRange { return countedBy(at, 1, a) }

// countedPairs is counted for keys that are each followed by a value.
func countedPairs(at int, a Access) []keyRange { return countedBy(at, 2, a) }

func countedBy(at, step int, a Access) []keyRange {
	return []keyRange{{step: step, access: a, locate: func(args [][]byte) (first, last int) {
		if at < len(args) {
			if n, ok := ParseInt(args[at]); ok && n > 0 && n <= int64((len(args)-at-1)/step) {
				return at + 1, at + int(n)*step
			}
		}
		return 1, 0
	}}}
}

// halfAfter is the first half of the arguments after a word, as in XREAD COUNT 1 STREAMS a b 0 0.
// The map has the options that may precede the word, each with its number of arguments. These
// arguments are skipped, because a client could give one of them the same name as the word.
func halfAfter(word string, options map[string]int, a Access) []keyRange {
	return []keyRange{{step: 1, access: a, locate: func(args [][]byte) (first, last int) {
		for i := 1; i < len(args); i++ {
			if IsWord(args[i], word) {
				return i + 1, i + (len(args)-i)/2
			}
			for option, n := range options {
				if IsWord(args[i], option) {
					i += n
					break
				}
			}
		}
		return 1, 0
	}}}
}

package resp

// This file compares the commands on collections with a real Redis. The commands are made up from
// templates, one family for each type.

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command/eval"
)

// family describes the commands of one type.
type family struct {
	// templates have words in upper case, which stand for themselves; words in lower case, which
	// are drawn; a|b for one of two words; [optional words]; and {words, one to three times}.
	templates []string
	words     map[string]func(*draw) string // in addition to commonWords

	fill func(d *draw, key string) [][]string // makes a collection of about d.size members
	dump func(key string) []string            // reads a key whole

	// The other fields are optional.
	skip   func(args []string) bool                            // commands that are never sent
	allows func(args []string, got, want string) bool          // differences on purpose
	mend   func(p *pair, args []string, got, want string) bool // repeats our random choice in Redis
}

// draw makes up arguments.
type draw struct {
	*rand.Rand
	size int // how many members a key has at the beginning of a round
}

func (d *draw) pick(words ...string) string { return words[d.IntN(len(words))] }

// The method often returns its first argument eleven times out of twelve.
func (d *draw) often(word string, others ...string) string {
	if d.IntN(12) > 0 {
		return word
	}
	return d.pick(others...)
}

// member returns one of about 2*size names. A few are longer than a node.
func (d *draw) member() string {
	switch n := d.IntN(2*d.size + 2); {
	case n%97 == 5:
		return strconv.Itoa(n) + strings.Repeat("long", 100+n%500)
	case n%7 == 3:
		return strconv.Itoa(n - d.size)
	case n == 1:
		return d.pick("", "\x00", "\xff\xff", "a\r\nb", "m")
	default:
		return "member:" + strconv.Itoa(n)
	}
}

var collectionKeys = []string{"a", "b", "c"}

var notIntegers = []string{"", "x", "1.5", "+1", "01", "9223372036854775808"}

var commonWords = map[string]func(*draw) string{
	"key":   func(d *draw) string { return d.often(d.pick(collectionKeys...), "absent", "absent", "string", "other") },
	"field": (*draw).member,
	"value": func(d *draw) string { return d.often(d.member(), "1.5", "9223372036854775807", "inf", " 1") },
	"count": func(d *draw) string {
		return d.often(strconv.Itoa(d.IntN(5)), "-1", "-3", strconv.Itoa(d.IntN(d.size+1)), "9223372036854775807",
			"-9223372036854775808", d.pick(notIntegers...))
	},
	"index": func(d *draw) string {
		return d.often(d.pick("0", "1", "-1", "-2", strconv.Itoa(d.IntN(3*d.size+1)-3*d.size/2), strconv.Itoa(d.IntN(d.size+1))),
			"9223372036854775807", "-9223372036854775808", d.pick(notIntegers...))
	},
}

// expand draws the arguments for the words of a template.
func (f *family) expand(d *draw, words []string) (args []string) {
	for i := 0; i < len(words); i++ {
		if closing, opens := map[string]string{"[": "]", "{": "}"}[words[i]]; opens {
			end := i + 1
			for depth := 0; depth > 0 || words[end] != closing; end++ {
				depth += map[string]int{words[i]: 1, closing: -1}[words[end]]
			}
			times := d.IntN(2)
			if closing == "}" {
				times = 1 + d.IntN(3)
			}
			for range times {
				args = append(args, f.expand(d, words[i+1:end])...)
			}
			i = end
			continue
		}
		switch word := d.pick(strings.Split(words[i], "|")...); {
		case word == strings.ToUpper(word):
			args = append(args, word)
		case f.words[word] != nil:
			args = append(args, f.words[word](d))
		default:
			args = append(args, commonWords[word](d))
		}
	}
	return args
}

var brackets = strings.NewReplacer("[", " [ ", "]", " ] ", "{", " { ", "}", " } ")

// command draws a command. One in eight has an argument that is missing, misplaced or superfluous.
func (f *family) command(d *draw) []string {
	for {
		args := f.expand(d, strings.Fields(brackets.Replace(d.pick(f.templates...))))
		if len(args) > 1 && d.IntN(8) == 0 {
			switch i, j := 1+d.IntN(len(args)-1), 1+d.IntN(len(args)-1); d.IntN(4) {
			case 0:
				args = slices.Delete(args, i, i+1)
			case 1:
				args = slices.Insert(args, i, args[j])
			case 2:
				args[i], args[j] = args[j], args[i]
			default:
				args = append(args, d.pick("x", "1", "COUNT"))
			}
		}
		if !emptyKey(checked(args)) && (f.skip == nil || !f.skip(args)) {
			return args
		}
	}
}

// compareFamily sends the same commands to a real redis-server and to ours, in RESP2 and RESP3, on
// collections of several sizes.
func compareFamily(t *testing.T, f family) {
	p := &pair{theirs: dialAddr(t, startRedis(t)), ours: dial(t, start(t, Config{}, comparedBackend(t)))}
	seed, end := comparison(t)
	d := &draw{Rand: rand.New(rand.NewPCG(seed, 2))}
	sizes := []int{2, 5, 5, 10, 60, 60, 800} // the largest trees have three levels
	for round, failures := 0, 0; failures < 5 && (round < 2*len(sizes) || time.Now().Before(end)); round++ {
		d.size, p.proto = sizes[round%len(sizes)], []string{"2", "3"}[round%2]
		if !f.round(t, d, p) {
			failures++
		}
	}
}

// newFakeWithScripts is newFake for a cluster with scripts.
func newFakeWithScripts() *fakeBackend {
	f := newFake()
	f.mem.Scripts = eval.New(eval.Limits{Time: time.Minute})
	return f
}

// round fills the keys, sends commands, and compares the keys. It ends at the first difference.
func (f *family) round(t *testing.T, d *draw, p *pair) (same bool) {
	p.again()
	var script [][]string
	refill := func(key string) { script = append(append(script, []string{"DEL", key}), f.fill(d, key)...) }
	for _, key := range collectionKeys {
		refill(key)
	}
	other := []string{"HSET", "other", "f", "v"}
	if strings.HasPrefix(f.templates[0], "H") {
		other = []string{"RPUSH", "other", "v"}
	}
	script = append(script, []string{"SET", "string", "v"}, other)
	for i := 1; i <= 200; i++ {
		script = append(script, f.command(d))
		if i%50 == 0 {
			for _, key := range collectionKeys {
				script = append(script, f.dump(key), []string{"TYPE", key})
			}
			script = append(script, []string{"DBSIZE"})
			refill(d.pick(collectionKeys...))
		}
	}
	for i, args := range script {
		want, got := p.both(args...)
		same = got == want || f.allows != nil && f.allows(args, got, want)
		if f.mend != nil && same {
			same = f.mend(p, args, got, want)
		}
		if !same {
			t.Errorf("RESP%s, %d members: %.50q\n ours: %.300q\nredis: %.300q\nafter: %.200s",
				p.proto, d.size, args, got, want, fmt.Sprintf("%.20q", script[max(i-2, 0):i]))
			return false
		}
	}
	return true
}

// elementsOf splits an array, a set or a map into its first line and its elements. Any other reply
// has no elements.
func elementsOf(raw string) (head string, elems []string) {
	if !strings.ContainsRune("*~%", rune(raw[0])) {
		return raw, nil
	}
	head, rest, _ := strings.Cut(raw, "\r\n")
	for in := bufio.NewReader(strings.NewReader(rest)); ; {
		elem, err := readRaw(in)
		if err != nil {
			return head, elems
		}
		elems = append(elems, elem)
	}
}

// leavesOf returns the texts of all strings and numbers in a reply.
func leavesOf(raw string) (leaves []string) {
	switch head, elems := elementsOf(raw); {
	case head != raw:
		for _, elem := range elems {
			leaves = append(leaves, leavesOf(elem)...)
		}
		return leaves
	case raw == "$-1\r\n" || raw == "_\r\n" || raw[0] == '-':
		return nil
	case raw[0] == '$':
		_, text, _ := strings.Cut(raw, "\r\n")
		return []string{strings.TrimSuffix(text, "\r\n")}
	}
	return []string{strings.TrimSuffix(raw[1:], "\r\n")}
}

// sameUnordered reports whether two arrays have the same groups of so many elements, in any order.
func sameUnordered(got, want string, group int) bool {
	var lists [2][]string
	for i, raw := range []string{got, want} {
		head, elems := elementsOf(raw)
		for chunk := range slices.Chunk(elems, group) {
			lists[i] = append(lists[i], strings.Join(chunk, ""))
		}
		slices.Sort(lists[i])
		lists[i] = append(lists[i], head)
	}
	return slices.Equal(lists[0], lists[1])
}

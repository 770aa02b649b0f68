package main

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// template is the words of some commands, as rows.txt has them.
type template []string

var word = regexp.MustCompile("`[^`]*`|\\S+")

func parseTemplate(text string) (t template) {
	for _, w := range word.FindAllString(text, -1) {
		t = append(t, strings.ReplaceAll(strings.Trim(w, "`"), `\n`, "\n"))
	}
	return t
}

// repeats reports whether a part of t is repeated as often as the size says.
func (t template) repeats() bool { return slices.Contains(t, "<<") }

// expand returns the commands. In a repetition without a count, {j} goes from first to end-1.
func (t template) expand(v *values, first, end int) (commands [][]string) {
	var args []string
	add := func(w string, j int) {
		if w != ";" {
			args = append(args, v.insert(w, j))
			return
		}
		if args != nil {
			commands, args = append(commands, args), nil
		}
	}
	for at := 0; at < len(t); at++ {
		count, opens := strings.CutPrefix(t[at], "<<")
		if !opens {
			add(t[at], 0)
			continue
		}
		body := t[at+1:]
		body = body[:slices.Index(body, ">>")]
		at += len(body) + 1
		from, to := first, end
		if n, err := strconv.Atoi(v.insert(count, 0)); err == nil {
			from, to = 0, n
		}
		for j := from; j < to; j++ {
			for _, w := range body {
				add(w, j)
			}
		}
	}
	add(";", 0)
	return commands
}

// values has what the names in braces stand for. All systems get the same sequence of them.
type values struct {
	n, step, random int
	dice            *rand.Rand
	named           map[string]string // {text}, and the replies that were kept
}

func newValues(n int) *values {
	v := &values{n: n, dice: rand.New(rand.NewPCG(1, 1)), named: map[string]string{}}
	v.random = v.dice.IntN(n)
	return v
}

// newValues adds {text} if the sizes are in bytes.
func (s sizes) newValues(n int) *values {
	v := newValues(n)
	if s.inBytes() {
		v.named["text"] = string(randomBytes(n))
	}
	return v
}

func (v *values) text() string { return v.named["text"] }

// advance goes to the next step.
func (v *values) advance() {
	v.step++
	v.random = v.dice.IntN(v.n)
}

// insert replaces the names in a word. It leaves other braces alone, because Lua and JSON use them.
func (v *values) insert(w string, j int) string {
	before, rest, found := strings.Cut(w, "{")
	if !found {
		return w
	}
	name, after, _ := strings.Cut(rest, "}")
	if value, known := v.lookUp(name, j); known {
		return before + value + v.insert(after, j)
	}
	return before + "{" + v.insert(rest, j)
}

// gridWidth makes a square of 100,000 places, which are a tenth of a degree apart.
const gridWidth = 317

func (v *values) lookUp(name string, j int) (value string, known bool) {
	var number int
	switch name {
	case "n":
		number = v.n
	case "n-1":
		number = v.n - 1
	case "8n":
		number = 8 * v.n
	case "r":
		number = v.random
	case "i":
		number = v.step
	case "i+1":
		number = v.step + 1
	case "j":
		number = j
	case "j+1":
		number = j + 1
	case "later":
		return strconv.FormatInt(4e9+int64(v.step), 10), true
	case "lon":
		return strconv.Itoa(j%gridWidth) + "e-1", true
	case "lat":
		return strconv.Itoa(j/gridWidth) + "e-1", true
	default:
		value, known = v.named[name]
		return value, known
	}
	return strconv.Itoa(number), true
}

// randomBytes returns the same n bytes each time. They cannot be compressed.
func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

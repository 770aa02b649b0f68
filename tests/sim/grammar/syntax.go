package grammar

// A syntax has words in upper case, which stand for themselves; names of arguments; a|b for one of
// two; [optional parts]; and [parts that repeat ...].

import (
	"strconv"
	"strings"
)

// part is a choice among some sequences of words, or a part in brackets.
type part struct {
	choices [][]string
	inner   []part
	repeats bool
}

var marks = strings.NewReplacer("[", " [ ", "]", " ] ", "|", " | ")

func parse(syntax string) []part {
	parts, _ := parseParts(strings.Fields(marks.Replace(syntax)))
	return parts
}

// parseParts ends before "..." or "]".
func parseParts(words []string) (parts []part, rest []string) {
	for len(words) > 0 && words[0] != "]" && words[0] != "..." {
		var p part
		if words[0] == "[" {
			p.inner, words = parseParts(words[1:])
			if p.repeats = words[0] == "..."; p.repeats {
				words = words[1:]
			}
			words = words[1:]
		} else {
			p.choices, words = parseChoices(words)
		}
		parts = append(parts, p)
	}
	return parts, words
}

// parseChoices reads LEFT|RIGHT, or EX seconds|PX milliseconds|KEEPTTL. A name after the last
// choice belongs to that only if an earlier choice has a name too.
func parseChoices(words []string) (choices [][]string, rest []string) {
	is := func(i int, word string) bool { return i < len(words) && words[i] == word }
	for named := false; ; words = words[1:] {
		n := 1
		if !isName(words[0]) && len(words) > 1 && isName(words[1]) && (named || is(2, "|")) {
			n, named = 2, true
		}
		choices, words = append(choices, words[:n]), words[n:]
		if !is(0, "|") {
			return choices, words
		}
	}
}

func isName(word string) bool { return word != strings.ToUpper(word) }

// counters are the arguments that count others.
var counters = map[string]string{"numkeys": "key", "numfields": "field", "numids": "id"}

func (d *draft) expand(parts []part) {
	for _, p := range parts {
		switch {
		case p.repeats:
			for range d.repeats {
				d.expand(p.inner)
			}
		case p.inner == nil:
			for _, word := range oneOf(d.rng, p.choices...) {
				d.add(word)
			}
		case d.rng.IntN(3) == 0:
			d.expand(p.inner)
		}
	}
}

func (d *draft) add(word string) {
	switch {
	case !isName(word):
		d.args = append(d.args, word)
	case counters[word] != "":
		d.counter, d.counted = len(d.args), counters[word]
		d.args = append(d.args, "0")
	default:
		d.args = append(d.args, d.value(word))
	}
	if word == d.counted {
		d.count++
		d.args[d.counter] = strconv.Itoa(d.count)
	}
}

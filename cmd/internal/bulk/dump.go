package bulk

// This file reads dumps, which are files of keys. It knows their form by their contents, not by their
// names. json.go and table.go have the forms.

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxKeyBytes is the longest key of the store, less the room that its flags need.
const maxKeyBytes = 65535 - len(keyspace.Prefix) - 1

// pair is a key of a dump.
type pair struct {
	key   string
	value []byte
	flags uint64

	temporary bool // in an export: the key has a time to live or a lease
}

// dump is a whole file, of which every key can be stored.
type dump struct {
	consul  bool // the file has flags
	pairs   []pair
	skipped []string // a key and the reason
	// problems has a key and the reason, for each key whose value the file lacks.
	problems []string
	warnings []string
	// valueless says that no key of etcd has a value. The values may be empty, or the file may have
	// been written with --keys-only: etcdctl shows no difference.
	valueless bool
}

// dumpParser reads one file.
type dumpParser struct {
	dump
	prefix   string
	maxValue int

	text   string
	d      *json.Decoder
	at     int            // where the element begins that is being read
	top    int            // where the outermost JSON value around that element begins
	seen   map[string]int // where each key is
	valued bool           // some key of etcd has a value

	lacking map[string]string // why the file lacks the value of a key
	events  map[string]*pair  // of a watch: the last state of each key; nil if it was deleted
	encoded base64Values
}

var errNoDump = errors.New("it is not a directory, and no file of keys")

// parseDump checks all of a file. It puts prefix before each key. Its error names the place.
func parseDump(data []byte, prefix string, maxValue int) (dump, error) {
	p := &dumpParser{prefix: prefix, maxValue: maxValue, text: input.Decode(data), seen: map[string]int{}}
	p.lacking, p.events = map[string]string{}, map[string]*pair{}
	p.d = json.NewDecoder(strings.NewReader(p.text))
	err := p.parse()
	for _, key := range slices.Sorted(maps.Keys(p.lacking)) {
		p.problems = append(p.problems, printable(prefix+key)+": "+p.lacking[key])
	}
	if err == nil || errors.Is(err, errNoDump) {
		return p.dump, err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		p.at, err = len(p.text), errors.New("the file ends too early")
	} else if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		// A decoder does not count the bytes of the tokens that it has returned.
		if whole, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(p.text[p.top:]), new(struct{}))); ok {
			p.at, err = p.top+max(int(whole.Offset)-1, 0), whole
		}
	}
	return dump{}, fmt.Errorf("%s: %w", p.place(p.at), err)
}

func (p *dumpParser) place(offset int) string {
	before := p.text[:offset]
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", strings.Count(before, "\n")+1, utf8.RuneCountInString(line)+1)
}

// jsonBeginning tells JSON from a key such as {user}:1 in the output of "raftcask list".
var jsonBeginning = regexp.MustCompile(`^(\[\s*[\[\]{]|\{\s*["}])`)

func (p *dumpParser) parse() error {
	rest := strings.TrimLeft(p.text, " \t\n")
	switch {
	case rest == "":
		return fmt.Errorf("%w: it is empty", errNoDump)
	case strings.Contains(rest, "\x00"):
		return fmt.Errorf(`%w: it is binary; "raftcask set KEY - < FILE" stores a file as one value`, errNoDump)
	case !utf8.ValidString(rest): // no guess at the encoding is safe
		for {
			r, size := utf8.DecodeRuneInString(p.text[p.at:])
			if r == utf8.RuneError && size == 1 {
				return errors.New(`this is not UTF-8: save the file as UTF-8 ("CSV UTF-8" in Excel), or use "iconv -f WINDOWS-1252 -t UTF-8"`)
			}
			p.at += size
		}
	case jsonBeginning.MatchString(rest):
		return p.json()
	}
	switch h, found := findHeader(p.text); {
	case isListing(p.text, h, found):
		if found {
			p.warnf("%s looks like a header, but is read as a key and its value, as the lines above it are", p.place(h.offset))
		}
		return p.listing()
	case found:
		return p.table(h)
	}
	if what := foreignText(rest); what != "" {
		return fmt.Errorf("%w: %s", errNoDump, what)
	}
	if rest[0] == '[' || rest[0] == '{' {
		return p.json() // names the mistake
	}
	return fmt.Errorf(`%w: %s has %.20q; import reads JSON, JSON lines, the output of "raftcask list --values", and CSV below a header such as key,value`,
		errNoDump, p.place(len(p.text)-len(rest)), rest)
}

// check returns the key as it will be stored, or why it cannot be stored.
func (p *dumpParser) check(key string, value []byte, flags uint64) (pair, error) {
	whole := p.prefix + key
	switch {
	case key == "":
		return pair{}, errors.New("the key is missing or empty")
	case len(whole) > maxKeyBytes:
		return pair{}, fmt.Errorf("the key %.40q… has %d bytes, the limit is %d", key, len(whole), maxKeyBytes)
	case len(value) > p.maxValue:
		return pair{}, fmt.Errorf("the value of %.100q has %d bytes, the cluster's limit is %d", key, len(value), p.maxValue)
	case keyspace.Reserved([]byte(whole)):
		return pair{}, fmt.Errorf("the key %.100q is reserved", whole)
	}
	return pair{key: whole, value: value, flags: flags}, nil
}

func (p *dumpParser) add(key string, value []byte, flags uint64) error {
	checked, err := p.check(key, value, flags)
	if err != nil {
		return err
	}
	if first, twice := p.seen[key]; twice {
		return fmt.Errorf("the key %.100q is at %s too", key, p.place(first))
	}
	p.seen[key] = p.at
	p.pairs = append(p.pairs, checked)
	return nil
}

// collectionTypes are the answers of TYPE for keys that are no strings.
var collectionTypes = []string{"hash", "list", "set", "zset", "stream"}

func (p *dumpParser) addCollection(key, kind string) {
	p.lacking[key] = fmt.Sprintf(`it is a %s, and files carry only strings; "raftcask import redis://HOST" copies all types`, kind)
}

func (p *dumpParser) warnf(format string, args ...any) {
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

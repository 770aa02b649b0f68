package bulk

// This file reads dumps, which are files of keys. Unless --format names their form, the
// fields of their JSON or the header of their table do. The values never choose a form: they can
// only get a file refused. json.go and table.go have the forms.

import (
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	// maxKeyBytes is the longest key of the store. A key with flags needs room for their record.
	maxKeyBytes        = 65535
	maxFlaggedKeyBytes = maxKeyBytes - len(keyspace.Prefix) - 1
	// maxDumpKeys bounds the memory for a file of very short rows.
	maxDumpKeys = 10_000_000
	maxWarnings = 100
)

// These are the values of --format. export writes the first five.
const (
	formatConsul = "consul"
	formatLines  = "jsonl"
	formatCSV    = "csv"
	formatTSV    = "tsv"
	formatMap    = "map"
	formatRawTSV = "raw-tsv"
	formatList   = "list"
	formatEtcd   = "etcd"
)

// formatNames describes each form to the user.
var formatNames = map[string]string{
	formatConsul: "Consul's JSON, whose values are base64",
	formatLines:  "JSON objects with a key and a value as text",
	formatCSV:    "CSV with a header",
	formatTSV:    "tab-separated values with a header, in which quotes enclose a cell",
	formatMap:    "a JSON map from keys to values",
	formatRawTSV: "a table with a header, in which quotes are plain characters",
	formatList:   `the output of "raftcask list --values", without a header`,
	formatEtcd:   "the JSON of etcdctl",
}

// pair is a key of a dump.
type pair struct {
	key   string
	value []byte
	flags uint64
	expiry
}

// dump is a file, or a part of one, of which every key can be stored.
type dump struct {
	format  string // in which it was read
	pairs   []pair
	expired int      // keys that are left out, because their expiry time has passed
	skipped []string // a key and the reason
	// problems has a key and the reason, for each key whose value the file lacks.
	problems []string
	warnings []string
	doubts   []string // why the file lacks keys that its source had
	// valueless says that no key of etcd has a value. The values may be empty, or the file may have
	// been written with --keys-only: etcdctl shows no difference.
	valueless bool
	watched   bool // the file has events, which may undo earlier ones
}

// dumpParser reads one file.
type dumpParser struct {
	dump
	asked       string // the value of --format
	prefix      string
	maxValue    int
	linesBefore int       // of the file, before text
	now         time.Time // keys that expire earlier are left out

	text   string
	d      *jsontext.Decoder
	at     int            // where the element begins that is being read
	seen   map[string]int // where each key is
	valued bool           // some key of etcd has a value
	dumped bool           // some row is from "cask dump --live"

	lacking map[string]string // why the file lacks the value of a key
	events  map[string]pair   // of a watch: the last state of each key that exists
	deleted map[string]bool   // of a watch: the other keys
	unknown []string          // fields of rows that mean nothing
	unsaid  int               // warnings beyond maxWarnings

	textInList        bool // a row of a list was read as text
	asBase64, asPlain doubt
}

var errNoDump = errors.New("it is not a directory, and no file of keys")

// parseDump checks all of a file, in the given format or else in the one that it declares. It
// puts prefix before each key. Its error names the place.
func parseDump(data []byte, format, prefix string, maxValue int) (dump, error) {
	if err := input.CheckUTF16(data); err != nil {
		return dump{}, err
	}
	d, err := parseText(input.DecodeExactly(data), 0, format, prefix, maxValue, time.Now())
	d.noteExpired()
	return d, err
}

// parseText is parseDump for decoded text that follows some lines of its file.
func parseText(text string, linesBefore int, format, prefix string, maxValue int, now time.Time) (dump, error) {
	p := &dumpParser{asked: format, prefix: prefix, maxValue: maxValue, text: text, linesBefore: linesBefore, now: now, seen: map[string]int{}}
	p.lacking, p.events, p.deleted = map[string]string{}, map[string]pair{}, map[string]bool{}
	err := p.parse()
	for _, key := range slices.Sorted(maps.Keys(p.lacking)) {
		p.problems = append(p.problems, printable(prefix+key)+": "+p.lacking[key])
	}
	if p.unsaid > 0 {
		p.warnings = append(p.warnings, fmt.Sprintf("and %d more", p.unsaid))
	}
	if err == nil || errors.Is(err, errNoDump) {
		return p.dump, err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		p.at, err = len(p.text), errors.New("the file ends too early")
	} else if malformed, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		p.at, err = int(malformed.ByteOffset), fmt.Errorf("bad JSON: %w", malformed.Err)
	}
	return dump{}, fmt.Errorf("%s: %w", p.place(p.at), err)
}

func (p *dumpParser) place(offset int) string {
	before := input.UnixLines(p.text[:offset])
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", p.linesBefore+strings.Count(before, "\n")+1, utf8.RuneCountInString(line)+1)
}

// jsonBeginning tells JSON from a key such as {user}:1 in the output of "raftcask list".
var jsonBeginning = regexp.MustCompile(`^(\[\s*[\[\]{]|\{\s*["}])`)

func (p *dumpParser) parse() error {
	rest := strings.TrimLeft(p.text, jsonSpace)
	switch {
	case rest == "" && (p.asked == formatLines || p.asked == formatList): // as export and list write no keys
		p.format = p.asked
		p.warnf("the file is empty")
		return nil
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
	case p.asked != "":
		return p.parseAsAsked()
	case jsonBeginning.MatchString(rest):
		return p.json()
	}
	h, found := findHeader(p.text, csvSeparators)
	switch title := p.text[:h.offset]; {
	case (!found || !blank(title)) && isListing(p.text, title):
		return p.refuseBare(`a table that does not begin with the header key and value, such as the text of "raftcask list --values",`, formatList)
	case found:
		return p.table(h)
	case rest[0] == '[' || rest[0] == '{':
		return p.json() // names the mistake
	}
	return fmt.Errorf(`%w: %s has %.20q, which is neither JSON nor a header with the columns key and value; `+
		`convert YAML and other forms to a JSON map, or to CSV below the line key,value`, errNoDump, p.place(len(p.text)-len(rest)), rest)
}

// The separators of a table are tried in this order.
const (
	csvSeparators = ",;\t|"
	rawSeparators = "\t|"
)

func (p *dumpParser) parseAsAsked() error {
	separators := "\t"
	switch p.asked {
	case formatList:
		p.text = input.UnixLines(p.text)
		return p.listing()
	case formatCSV:
		separators = csvSeparators
	case formatRawTSV:
		separators = rawSeparators
	case formatTSV:
	default:
		return p.json()
	}
	h, found := findHeader(p.text, separators)
	if !found {
		return fmt.Errorf("--format %s needs a header with the columns key and value", p.asked)
	}
	return p.table(h)
}

// count refuses a file of too many keys.
func (p *dumpParser) count() error {
	if len(p.pairs)+p.expired+len(p.skipped)+len(p.problems)+len(p.lacking)+len(p.events)+len(p.deleted) >= maxDumpKeys {
		return fmt.Errorf("the file has more than %d keys; split it", maxDumpKeys)
	}
	return nil
}

// check returns the key as it will be stored, or why it cannot be stored.
func (p *dumpParser) check(key string, value []byte, flags uint64) (pair, error) {
	whole, limit := p.prefix+key, maxKeyBytes
	if flags != 0 {
		limit = maxFlaggedKeyBytes
	}
	switch {
	case key == "":
		return pair{}, errors.New("the key is missing or empty")
	case len(whole) > limit:
		return pair{}, fmt.Errorf("the key %.40q… has %d bytes, the limit is %d", key, len(whole), limit)
	case len(value) > p.maxValue:
		return pair{}, fmt.Errorf("the value of %.100q has %d bytes, the cluster's limit is %d (--max-value-bytes)", key, len(value), p.maxValue)
	case keyspace.Reserved([]byte(whole)):
		return pair{}, fmt.Errorf("the key %.100q is reserved", whole)
	}
	return pair{key: whole, value: value, flags: flags}, p.count()
}

func (p *dumpParser) add(key string, value []byte, flags uint64, e expiry) error {
	checked, err := p.check(key, value, flags)
	if err != nil {
		return err
	}
	if first, twice := p.seen[key]; twice {
		return fmt.Errorf("the key %.100q is at %s too", key, p.place(first))
	}
	p.seen[key] = p.at
	if e.passed(p.now) {
		p.expired++
		return nil
	}
	checked.expiry = e
	p.pairs = append(p.pairs, checked)
	return nil
}

// refuseBare refuses a file that does not tell which of its keys must expire, unless the user has
// named its format.
func (p *dumpParser) refuseBare(what, format string) error {
	p.at = 0
	return fmt.Errorf(`%s has no expiry times, flags or leases: use "raftcask export", or give --format %s to store its keys without them`, what, format)
}

// collectionTypes are the answers of TYPE for keys that are no strings.
var collectionTypes = []string{"hash", "list", "set", "zset", "stream"}

func (p *dumpParser) addCollection(key, kind string) error {
	p.lacking[key] = fmt.Sprintf(`it is a %s, and files carry only strings; "raftcask import redis://HOST" copies all types`, kind)
	return p.count()
}

func (p *dumpParser) warnf(format string, args ...any) {
	if len(p.warnings) == maxWarnings {
		p.unsaid++
		return
	}
	p.warnings = append(p.warnings, fmt.Sprintf(format, args...))
}

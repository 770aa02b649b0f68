package bulk

// This file reads dumps: the JSON of "consul kv export", and that of "etcdctl get -w json".

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// consulPair is an element of the list that "consul kv export" writes.
type consulPair struct {
	Key       string `json:"key"`
	Flags     uint64 `json:"flags"`
	Value     string `json:"value"` // base64
	Namespace string `json:"namespace,omitempty"`
	Partition string `json:"partition,omitempty"`
}

// dump is a whole file, of which every key can be stored.
type dump struct {
	consul  bool
	pairs   []pair
	skipped []string // a key and the reason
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
	seen   map[string]int // where each key is
	valued bool           // some key of etcd has a value
}

var errNoDump = errors.New(`it is not a directory, and not the JSON of "consul kv export" or "etcdctl get -w json"`)

// parseDump checks all of a file. It puts prefix before each key. Its error names the place.
func parseDump(data []byte, prefix string, maxValue int) (dump, error) {
	p := &dumpParser{prefix: prefix, maxValue: maxValue, text: input.Decode(data), seen: map[string]int{}}
	p.d = json.NewDecoder(strings.NewReader(p.text))
	err := p.parse()
	if err == nil || errors.Is(err, errNoDump) {
		return p.dump, err
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		p.at, err = len(p.text), errors.New("the file ends too early")
	} else if _, ok := errors.AsType[*json.SyntaxError](err); ok {
		// A decoder does not count the bytes of the tokens that it has returned.
		if whole, ok := errors.AsType[*json.SyntaxError](json.Unmarshal([]byte(p.text), new(struct{}))); ok {
			p.at, err = max(int(whole.Offset)-1, 0), whole
		}
	}
	return dump{}, fmt.Errorf("%s: %w", p.place(p.at), err)
}

func (p *dumpParser) place(offset int) string {
	before := p.text[:offset]
	line := before[strings.LastIndexByte(before, '\n')+1:]
	return fmt.Sprintf("line %d, column %d", strings.Count(before, "\n")+1, utf8.RuneCountInString(line)+1)
}

// mark notes that the next element begins here.
func (p *dumpParser) mark() {
	p.at = len(p.text) - len(strings.TrimLeft(p.text[p.d.InputOffset():], " \t\n,:"))
}

func (p *dumpParser) parse() (err error) {
	p.mark()
	switch rest := p.text[p.at:]; {
	case rest == "":
		return fmt.Errorf("%w: it is empty", errNoDump)
	case strings.HasPrefix(rest, "\x1f\x8b"), strings.HasPrefix(rest, "PK\x03\x04"):
		return fmt.Errorf("%w: it is compressed, or a snapshot", errNoDump)
	case rest[0] != '[' && rest[0] != '{':
		return fmt.Errorf("%w: %s has %.20q, where [ or { should be", errNoDump, p.place(p.at), rest)
	case !utf8.ValidString(p.text): // package json would change the key
		for p.at = 0; ; {
			r, size := utf8.DecodeRuneInString(p.text[p.at:])
			if r == utf8.RuneError && size == 1 {
				return errors.New("this is not UTF-8: save the file as UTF-8")
			}
			p.at += size
		}
	case rest[0] == '[':
		p.consul = true
		err = p.list(p.consulPair)
	default:
		err = p.etcd()
	}
	if err != nil {
		return err
	}
	if p.at = len(p.text) - len(strings.TrimLeft(p.text[p.d.InputOffset():], " \t\n")); p.at < len(p.text) {
		return errors.New("text follows the end of the JSON: import one dump at a time")
	}
	return nil
}

// list passes each element of a list to read.
func (p *dumpParser) list(read func(element []byte) error) error {
	p.mark()
	if first, err := p.d.Token(); err != nil {
		return err
	} else if first != json.Delim('[') {
		return errors.New("a list of keys should begin here")
	}
	for p.d.More() {
		p.mark()
		var element json.RawMessage
		if err := p.d.Decode(&element); err != nil {
			return err
		}
		if err := read(element); err != nil {
			return err
		}
	}
	_, err := p.d.Token()
	return err
}

// decodeFields refuses fields that v lacks, because they may mean something.
func decodeFields(element []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(element))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	switch wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); {
	case err == nil:
		return input.CheckJSON(element)
	case !ok:
		return fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "json: "))
	case wrong.Field == "":
		return errors.New("each key must be an object, with the fields key and value")
	default:
		return fmt.Errorf("the field %s cannot be this %.60s", wrong.Field[strings.LastIndexByte(wrong.Field, '.')+1:], wrong.Value)
	}
}

func (p *dumpParser) consulPair(element []byte) error {
	var c struct {
		consulPair
		Value *string `json:"value"`
	}
	if err := decodeFields(element, &c); err != nil {
		return err
	}
	switch {
	case c.Value == nil:
		return fmt.Errorf("the key %.100q has no value", c.Key)
	case c.Namespace != "" && c.Namespace != "default" || c.Partition != "" && c.Partition != "default":
		return fmt.Errorf("the key %.100q is in a namespace or partition, and raftcask has none", c.Key)
	case strings.ContainsRune(c.Key, utf8.RuneError):
		return fmt.Errorf("the key %.100q has U+FFFD, which stands for bytes that were lost when the file was written", c.Key)
	}
	return p.add(c.Key, *c.Value, c.Flags)
}

func (p *dumpParser) etcd() error {
	if _, err := p.d.Token(); err != nil {
		return err
	}
	begin, header, count := p.at, false, json.Number("")
	for p.d.More() {
		p.mark()
		name, err := p.d.Token()
		if err != nil {
			return err
		}
		switch more := false; name {
		case "header":
			header, err = true, p.d.Decode(new(json.RawMessage))
		case "kvs":
			err = p.list(p.etcdPair)
		case "count":
			err = p.d.Decode(&count)
		case "more":
			if err = p.d.Decode(&more); more {
				err = errors.New("etcd had more keys than the file has: write it without --limit")
			}
		default:
			err = fmt.Errorf("%w: %s has the field %.40q", errNoDump, p.place(p.at), name)
		}
		if err != nil {
			return err
		}
	}
	if _, err := p.d.Token(); err != nil {
		return err
	}
	switch p.at = begin; {
	case !header && len(p.pairs) == 0:
		return errNoDump
	case count != "" && count != "0" && len(p.pairs)+len(p.skipped) == 0:
		return errors.New("the file only counts the keys: write it without --count-only")
	}
	p.valueless = len(p.pairs) > 0 && !p.valued
	return nil
}

func (p *dumpParser) etcdPair(element []byte) error {
	var e struct {
		Key, Value     string
		Lease, Version json.Number
		Created        json.Number `json:"create_revision"`
		Modified       json.Number `json:"mod_revision"`
	}
	if err := decodeFields(element, &e); err != nil {
		return err
	}
	key, err := base64.StdEncoding.DecodeString(e.Key)
	if err != nil {
		return fmt.Errorf("the key %.100q is not base64", e.Key)
	}
	p.valued = p.valued || e.Value != ""
	if e.Lease != "" && e.Lease != "0" { // without its lease, a lock would be held for ever
		p.skipped = append(p.skipped, printable(string(key))+": it has a lease, so its owner must write it again")
		return nil
	}
	return p.add(string(key), e.Value, 0)
}

func (p *dumpParser) add(key, encoded string, flags uint64) error {
	value, err := base64.StdEncoding.DecodeString(encoded)
	whole := p.prefix + key
	switch first, twice := p.seen[whole]; {
	case key == "":
		return errors.New("the key is missing or empty")
	case err != nil:
		return fmt.Errorf("the value of %.100q is not base64", key)
	case len(whole) > maxKeyBytes:
		return fmt.Errorf("the key %.40q… has %d bytes, the limit is %d", key, len(whole), maxKeyBytes)
	case len(value) > p.maxValue:
		return fmt.Errorf("the value of %.100q has %d bytes, the cluster's limit is %d", key, len(value), p.maxValue)
	case keyspace.Reserved([]byte(whole)):
		return fmt.Errorf("the key %.100q is reserved", whole)
	case twice:
		return fmt.Errorf("the key %.100q is at %s too", key, p.place(first))
	}
	p.seen[whole] = p.at
	p.pairs = append(p.pairs, pair{key: whole, value: value, flags: flags})
	return nil
}

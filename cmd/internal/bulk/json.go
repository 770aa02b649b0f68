package bulk

// This file reads the forms in JSON: rows, in a list or on lines of their own; a map from keys to
// values; and the answer of etcd.

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// mark notes that the next element begins here.
func (p *dumpParser) mark() {
	p.at = len(p.text) - len(strings.TrimLeft(p.text[p.d.InputOffset():], jsonSpace+",:"))
}

func (p *dumpParser) json() (err error) {
	p.d = json.NewDecoder(strings.NewReader(p.text))
	p.mark()
	switch listed := strings.HasPrefix(p.text[p.at:], "["); {
	case (p.asked == formatMap || p.asked == formatEtcd) && !strings.HasPrefix(p.text[p.at:], "{"):
		return fmt.Errorf("--format %s needs one JSON object", p.asked)
	case p.asked == formatMap:
		err = p.plainMap()
	case p.asked == formatEtcd:
		err = p.etcd()
	case listed:
		err = p.list(func(element []byte) error { return p.row(element, true) })
	case p.asked != "":
		err = p.lines()
	default:
		err = p.objects()
	}
	if err != nil {
		return err
	}
	if p.at = len(p.text) - len(strings.TrimLeft(p.text[p.d.InputOffset():], jsonSpace)); p.at < len(p.text) {
		return errors.New("text follows the end of the JSON: import one dump at a time")
	}
	for _, key := range slices.Sorted(maps.Keys(p.events)) {
		p.pairs = append(p.pairs, p.events[key])
	}
	for _, key := range slices.Sorted(maps.Keys(p.deleted)) {
		p.skipped = append(p.skipped, printable(p.prefix+key)+": the watch saw it deleted, and import deletes nothing")
	}
	if p.unknown != nil {
		p.warnf("these fields are left out: %.40q", p.unknown)
	}
	p.format = cmp.Or(p.format, p.asked, formatLines)
	switch {
	case p.asked != "":
		return nil
	case p.watched:
		return p.refuseBare(`the output of "raftcask watch"`, formatLines)
	case p.dumped:
		return p.refuseBare(`the output of "raftcask cask dump"`, formatLines)
	}
	return p.checkBase64()
}

// exportedMap matches the beginning of a map that export has written, whatever its keys are called.
var exportedMap = regexp.MustCompile(`^\{\r?\n\t"`)

// objects tells the form by the fields of the first object.
func (p *dumpParser) objects() error {
	text, first, onlyText := p.text[p.at:], map[string]string{}, true
	fields := 0
	for name, value := range fieldsOf(text) {
		if first[name], onlyText, fields = value, onlyText && value[0] == '"', fields+1; fields > maxFields {
			return p.plainMap()
		}
	}
	count := func(names ...string) (n int) {
		for _, name := range names {
			if first[name] != "" {
				n++
			}
		}
		return n
	}
	several, kind := strings.HasPrefix(strings.TrimLeft(text[valueLength(text):], jsonSpace), "{"), first["kind"]
	switch {
	case onlyText && !several && exportedMap.MatchString(text):
		return p.plainMap()
	case strings.HasPrefix(first["header"], "{"), strings.HasPrefix(first["kvs"], "["):
		return p.etcd()
	case count("file", "offset", "op", "index", "bytes") == 5:
		return fmt.Errorf(`%w: it has the records of "raftcask cask dump", also the old ones: give that --live`, errNoDump)
	case count("error") > 0 && count("error", "code", "message") == len(first):
		return fmt.Errorf("%w: it is a server's error message: %.200q", errNoDump, first["error"])
	case count("key", "key_base64") > 0 && (several || count("value", "value_base64", "revision", "type", "cursor") > 0),
		kind == `"reset"`, kind == `"flush"`:
		if !several && count("revision", "cursor", "flags", "kind") == 0 && first["type"] != `"string"` {
			p.warnf("the object is read as one key; if each of its fields is a key, give --format map")
		}
		return p.lines()
	case several:
		return errors.New(`the file has several objects, so each needs the fields "key" and "value"`)
	}
	return p.plainMap()
}

func (p *dumpParser) lines() error {
	for p.d.More() {
		p.mark()
		p.top = p.at
		var element json.RawMessage
		if err := p.d.Decode(&element); err != nil {
			return err
		}
		if err := p.row(element, false); err != nil {
			return err
		}
	}
	return nil
}

func (p *dumpParser) plainMap() error {
	p.format = formatMap
	if _, err := p.d.Token(); err != nil {
		return err
	}
	for p.d.More() {
		p.mark()
		name, err := p.d.Token()
		if err != nil {
			return err
		}
		var value json.RawMessage
		if err := p.d.Decode(&value); err != nil {
			return err
		}
		key, _ := name.(string) // names are strings
		if value[0] == '{' || value[0] == '[' || value[0] == 'n' {
			return fmt.Errorf(`the value of %.100q must be text, a number, true or false: write a map without nesting, such as {"db/host": "a"}, or store the file as one value with "raftcask set KEY - < FILE"`, key)
		}
		if err := input.CheckJSON([]byte(p.text[p.at:p.d.InputOffset()])); err != nil {
			return err
		}
		if err := p.add(key, plainValue(value), 0, expiry{}); err != nil {
			return err
		}
	}
	_, err := p.d.Token()
	return err
}

// plainValue returns the text in a string, and any other JSON as it was written, without spaces.
func plainValue(value json.RawMessage) []byte {
	var text string
	if value == nil || json.Unmarshal(value, &text) == nil {
		return []byte(text)
	}
	compact := bytes.NewBuffer(make([]byte, 0, len(value)+1)) // json.Compact would allocate five times that
	e := jsontext.NewEncoder(compact, jsontext.PreserveRawStrings(true), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	_ = e.WriteValue(value) // it has been decoded already
	return bytes.TrimSuffix(compact.Bytes(), []byte("\n"))
}

// row is a key as list, get, watch and export print it, or as Consul and GET /v1/kv do.
type row struct {
	Name        keyText `json:"key"`
	Key         string  `json:"-"` // from Name or KeyBase64
	KeyBase64   *string `json:"key_base64"`
	Value       json.RawMessage
	ValueBase64 *string `json:"value_base64"`

	Revision, Cursor json.RawMessage
	Kind             string // of an event

	Type                             string
	Length, Field, Member, Score, ID json.RawMessage
	Fields                           json.RawMessage
	FieldBase64                      json.RawMessage `json:"field_base64"`
	MemberBase64                     json.RawMessage `json:"member_base64"`

	Encoding string // of "cask dump --live"
	DB       int

	ExpiresAt json.RawMessage `json:"raftcask_expires_at"`
	TTL       json.RawMessage `json:"raftcask_ttl"`
	Lease     json.RawMessage

	Flags                               *uint64
	Namespace, Partition, Session       string
	LockIndex, CreateIndex, ModifyIndex *uint64
}

// fromAPI reports whether the row is from GET /v1/kv, where null is the empty value.
func (r *row) fromAPI() bool {
	return r.LockIndex != nil || r.CreateIndex != nil || r.ModifyIndex != nil
}

// row reads one key. Its field "value" is base64 if the row is Consul's: if it has flags, or stands
// in a list. Only raftcask's own rows, whose values are text, have a revision, a kind or a type.
func (p *dumpParser) row(element []byte, listed bool) error {
	var r row
	if err := json.Unmarshal(element, &r); err != nil {
		return explained(err)
	}
	if err := p.checkFields(element); err != nil {
		return err
	}
	r.Key, p.encoded.flags = string(r.Name), p.encoded.flags || r.Flags != nil || r.fromAPI()
	if r.Encoding == "base64" {
		p.dumped = true
		r.KeyBase64, r.ValueBase64 = new(r.Key), new(string(plainValue(r.Value)))
		r.Key, r.Value = "", nil
	}
	consul := (listed || r.Flags != nil || r.fromAPI() || p.asked == formatConsul) && !p.plain && r.Revision == nil && r.Kind == "" && r.Type == ""
	if consul {
		p.format = formatConsul
	}
	key, err := eitherForm("key", r.Key, r.KeyBase64)
	r.Key = string(key)
	switch {
	case err != nil:
		return err
	case r.Encoding != "" && r.Encoding != "base64":
		return fmt.Errorf("the encoding of %.100q must be base64, or be left out", key)
	case r.DB != 0: // the same name may be in several databases
		p.problems = append(p.problems, fmt.Sprintf("%s: it is in database %d; import the lines of that database by themselves, without \"db\", and with --db", printable(r.Key), r.DB))
		return p.count()
	case r.Namespace != "" && r.Namespace != "default" || r.Partition != "" && r.Partition != "default":
		return fmt.Errorf("the key %.100q is in a namespace or partition, and raftcask has none", key)
	case consul && r.KeyBase64 == nil && strings.ContainsRune(r.Key, utf8.RuneError):
		return fmt.Errorf("the key %.100q has U+FFFD, which stands for bytes that were lost when the file was written", key)
	case slices.Contains(collectionTypes, r.Type):
		return p.addCollection(r.Key, r.Type)
	case r.Type != "" && r.Type != "string", r.Field != nil, r.FieldBase64 != nil:
		return fmt.Errorf(`the key %.100q is no string: it has a "field", or another "type"`, key)
	case r.Session != "", !meansNever(string(plainValue(r.Lease))): // without it, a lock would be held for ever
		p.skipped = append(p.skipped, printable(r.Key)+": a lease or a session holds it, so its owner must write it again")
		return p.count()
	}
	e, err := parseExpiry(string(plainValue(r.ExpiresAt)), string(plainValue(r.TTL)))
	if err != nil {
		return err
	}
	value, err := p.valueOf(&r, consul)
	var flags uint64
	if r.Flags != nil {
		flags = *r.Flags
	}
	switch {
	case err != nil:
		return err
	case r.Kind != "":
		return p.event(r.Kind, r.Key, value)
	case value == nil && r.Revision != nil:
		return fmt.Errorf(`the key %.100q has no value: give "raftcask list" --values, and no --separator`, key)
	case value == nil:
		return fmt.Errorf("the key %.100q has no value", key)
	}
	if !consul && r.Revision == nil && r.Type == "" && r.ValueBase64 == nil {
		p.encoded.notePlain(value)
	}
	return p.add(r.Key, value, flags, e)
}

// valueOf returns nil if the row has no value.
func (p *dumpParser) valueOf(r *row, encoded bool) ([]byte, error) {
	switch null := string(r.Value) == "null"; {
	case r.ValueBase64 != nil:
		return eitherForm("value", string(plainValue(r.Value)), r.ValueBase64)
	case null && r.fromAPI():
		return []byte{}, nil
	case null || r.Value == nil:
		return nil, nil
	case !encoded:
		return plainValue(r.Value), nil
	}
	text := string(plainValue(r.Value))
	value, err := base64.StdEncoding.DecodeString(text)
	if err != nil || r.Value[0] != '"' {
		return nil, fmt.Errorf("the value of %.100q is %w: %s", r.Key, errNotBase64, plainForms)
	}
	p.encoded.note(r.Key, string(r.Value[1:len(r.Value)-1]), value)
	return value, nil
}

// eitherForm returns a key or a value that is given as text, or in its field for base64.
func eitherForm(name, text string, encoded *string) ([]byte, error) {
	if encoded == nil {
		return []byte(text), nil
	}
	if text != "" {
		return nil, fmt.Errorf("both %s and %s_base64 are given: empty one of them", name, name)
	}
	decoded, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(*encoded, base64Mark))
	if err != nil {
		return nil, fmt.Errorf("%s_base64 is not base64: %.40q", name, *encoded)
	}
	return decoded, nil
}

// event applies a line of "raftcask watch" to what the earlier lines have left.
func (p *dumpParser) event(kind, key string, value []byte) error {
	p.watched = true
	delete(p.lacking, key)
	switch kind {
	case "reset", "flush":
		for key := range p.events {
			p.deleted[key] = true
		}
		p.events, p.lacking = map[string]pair{}, map[string]string{} // clear takes as long as a map was large
	case "del", "expired":
		delete(p.events, key)
		p.deleted[key] = true
	case "set":
		delete(p.deleted, key)
		if value == nil {
			delete(p.events, key)
			p.lacking[key] = "its event has no value: it is a collection, or the watch had --no-values"
			return p.count()
		}
		checked, err := p.check(key, value, 0)
		p.events[key] = checked
		return err
	default:
		return fmt.Errorf("%.40q is no kind of event", kind)
	}
	return p.count()
}

// isText reports whether text is UTF-8 without control characters other than tabs and line ends.
func isText(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool {
		return r == utf8.RuneError || unicode.IsControl(r) && r != '\t' && r != '\n' && r != '\r'
	})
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
	if err := explained(d.Decode(v)); err != nil {
		return err
	}
	return input.CheckJSON(element)
}

// explained returns an error of package json in the user's terms.
func explained(err error) error {
	switch wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); {
	case err == nil:
		return nil
	case !ok:
		return fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "json: "))
	case wrong.Field == "":
		return errors.New("each key must be an object, with the fields key and value")
	case wrong.Type.Kind() == reflect.Uint64:
		return fmt.Errorf("the field %s must be a whole number, not this %.60s", strings.ToLower(wrong.Field), wrong.Value)
	default:
		return fmt.Errorf("the field %s cannot be this %.60s", strings.ToLower(wrong.Field[strings.LastIndexByte(wrong.Field, '.')+1:]), wrong.Value)
	}
}

func (p *dumpParser) etcd() error {
	p.format = formatEtcd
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
	if counted, _ := count.Int64(); counted > int64(len(p.pairs)+len(p.skipped)) { // 0 if it is absent
		const doubt = `etcd has counted %d keys, and the file has only %d: write it again without a filter, or remove its field "count" if you want only these`
		p.doubts = append(p.doubts, fmt.Sprintf(doubt, counted, len(p.pairs)+len(p.skipped)))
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
		return p.count()
	}
	value, err := base64.StdEncoding.DecodeString(e.Value)
	if err != nil {
		return fmt.Errorf("the value of %.100q is not base64", key)
	}
	return p.add(string(key), value, 0, expiry{})
}

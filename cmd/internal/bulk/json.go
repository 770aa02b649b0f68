package bulk

// This file reads the forms in JSON: rows, in a list or on lines of their own; a map from keys to
// values; and the answer of etcd.

import (
	"bytes"
	"cmp"
	"encoding/base64"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const jsonSpace = " \t\r\n"

// newDecoder accepts a name that an object has twice. Those who read its values refuse that: add
// names both places of a key, and decodeFields the field.
func newDecoder(text string) *jsontext.Decoder {
	return jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true))
}

// mark notes that the next element begins here.
func (p *dumpParser) mark() {
	p.at = len(p.text) - len(strings.TrimLeft(p.text[p.d.InputOffset():], jsonSpace+",:"))
}

func (p *dumpParser) json() (err error) {
	p.d = newDecoder(p.text)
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

// maxFields limits the fields of a row. A first object with more of them is a map.
const maxFields = 256

// objects tells the form by the fields of the first object.
func (p *dumpParser) objects() error {
	ahead := dumpParser{text: p.text, d: newDecoder(p.text)}
	first, onlyText := map[string]string{}, true
	err := ahead.eachField(func(name string) error {
		value, err := ahead.d.ReadValue()
		first[strings.ToLower(name)], onlyText = string(value), onlyText && value.Kind() == '"'
		if len(first) > maxFields {
			return errWide
		}
		return err
	})
	if errors.Is(err, errWide) {
		return p.plainMap()
	} else if err != nil {
		return err
	}
	count := func(names ...string) (n int) {
		for _, name := range names {
			if first[name] != "" {
				n++
			}
		}
		return n
	}
	several, kind := ahead.d.PeekKind() == '{', first["kind"]
	switch {
	case onlyText && !several && exportedMap.MatchString(p.text[p.at:]):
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

// eachField passes the name of each field of the next object to read, which must read the value.
func (p *dumpParser) eachField(read func(name string) error) error {
	if _, err := p.d.ReadToken(); err != nil {
		return err
	}
	for {
		p.mark()
		name, err := p.d.ReadToken()
		if err != nil || name.Kind() == '}' {
			return err
		}
		if err := read(name.String()); err != nil {
			return err
		}
	}
}

func (p *dumpParser) lines() error {
	for {
		p.mark()
		element, err := p.d.ReadValue()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := p.row(element, false); err != nil {
			return err
		}
	}
}

func (p *dumpParser) plainMap() error {
	p.format = formatMap
	return p.eachField(func(key string) error {
		value, err := p.d.ReadValue()
		if err != nil {
			return err
		}
		if value[0] == '{' || value[0] == '[' || value[0] == 'n' {
			return fmt.Errorf(`the value of %.100q must be text, a number, true or false: write a map without nesting, such as {"db/host": "a"}, or store the file as one value with "raftcask set KEY - < FILE"`, key)
		}
		return p.add(key, plainValue(value), 0, expiry{})
	})
}

// plainValue returns the text in a string, and any other JSON as it was written, without spaces.
// The decoder has checked the value, so no call fails.
func plainValue(value jsontext.Value) []byte {
	switch value.Kind() {
	case jsontext.KindInvalid, 'n':
		return []byte{}
	case '"':
		text, _ := jsontext.AppendUnquote([]byte{}, value)
		return text
	}
	compact := value.Clone()
	_ = compact.Compact()
	return compact
}

// row is a key as list, get, watch and export print it, or as Consul and GET /v1/kv do.
type row struct {
	Name        jsontext.Value `json:"key"` // a string or a number
	Key         string         `json:"-"`   // from Name or KeyBase64
	KeyBase64   *string        `json:"key_base64"`
	Value       jsontext.Value
	ValueBase64 *string `json:"value_base64"`

	Revision, Cursor jsontext.Value
	Kind             string // of an event

	Type                             string
	Length, Field, Member, Score, ID jsontext.Value
	Fields                           jsontext.Value
	FieldBase64                      jsontext.Value `json:"field_base64"`
	MemberBase64                     jsontext.Value `json:"member_base64"`

	Encoding string // of "cask dump --live"
	DB       int

	ExpiresAt jsontext.Value `json:"raftcask_expires_at"`
	TTL       jsontext.Value `json:"raftcask_ttl"`
	Lease     jsontext.Value

	Flags                               *uint64
	Namespace, Partition, Session       string
	LockIndex, CreateIndex, ModifyIndex *uint64

	Others map[string]jsontext.Value `json:",embed"`
}

// fromAPI reports whether the row is from GET /v1/kv, where null is the empty value.
func (r *row) fromAPI() bool {
	return r.LockIndex != nil || r.CreateIndex != nil || r.ModifyIndex != nil
}

// row reads one key. Its field "value" is base64 if the row is Consul's: if it has flags, or
// follows such a row in a list. Only raftcask's own rows, whose values are text, have a revision, a
// kind or a type.
func (p *dumpParser) row(element []byte, listed bool) error {
	if isWide(element) { // each unknown field would be kept in memory
		return fmt.Errorf("an object has more than %d fields", maxFields)
	}
	var r row
	if err := decodeFields(element, &r); err != nil {
		return err
	}
	if err := p.noteOthers(r.Others); err != nil {
		return err
	}
	if r.Name != nil && !slices.Contains([]jsontext.Kind{'"', '0', 'n'}, r.Name.Kind()) {
		return fmt.Errorf("a key must be text or a number, not %.40s", r.Name)
	}
	r.Key = string(plainValue(r.Name))
	if r.Encoding == "base64" {
		p.dumped = true
		r.KeyBase64, r.ValueBase64 = new(r.Key), new(string(plainValue(r.Value)))
		r.Key, r.Value = "", nil
	}
	own := r.Revision != nil || r.Kind != "" || r.Type != ""
	declared := r.Flags != nil || r.fromAPI() || listed && p.format == formatConsul
	consul := !own && (p.asked == formatConsul || p.asked == "" && declared)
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
	if !consul && !own && r.ValueBase64 == nil {
		p.textInList = listed
		p.notePlain(r.Key, value, listed)
	}
	return p.add(r.Key, value, flags, e)
}

func isWide(object []byte) bool {
	if bytes.Count(object, []byte(":")) <= maxFields { // spares most rows a second pass
		return false
	}
	ahead, fields := dumpParser{text: string(object), d: newDecoder(string(object))}, 0
	_ = ahead.eachField(func(string) error { fields++; return ahead.d.SkipValue() }) // decodeFields reports errors
	return fields > maxFields
}

// noteOthers notes the fields of a row that mean nothing, and refuses one that may be about expiry.
func (p *dumpParser) noteOthers(fields map[string]jsontext.Value) error {
	for _, written := range slices.Sorted(maps.Keys(fields)) {
		name := strings.ToLower(written)
		if mayMeanExpiry(name) && !meansNever(string(plainValue(fields[written]))) {
			return unclearExpiry("field", name)
		}
		if len(p.unknown) < 20 && !slices.Contains(p.unknown, name) {
			p.unknown = append(p.unknown, name)
		}
	}
	return nil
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
	return p.decodeValue(r)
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
	if first, err := p.d.ReadToken(); err != nil {
		return err
	} else if first.Kind() != '[' {
		return errors.New("a list of keys should begin here")
	}
	for p.d.PeekKind() != ']' {
		p.mark()
		element, err := p.d.ReadValue()
		if err != nil {
			return err
		}
		if err := read(element); err != nil {
			return err
		}
	}
	_, err := p.d.ReadToken()
	return err
}

// fieldOptions match the name of a field in any case, but not without its underscores: "_id" is no
// "id". They refuse a field for which a struct has no place, because it may mean something.
var fieldOptions = json.JoinOptions(json.MatchCaseInsensitiveNames(true), jsonv1.MatchCaseSensitiveDelimiter(true), json.RejectUnknownMembers(true))

// decodeFields reads an object into a struct. Its errors are in the user's terms.
func decodeFields(element []byte, v any) error {
	err := json.Unmarshal(element, v, fieldOptions)
	if twice, ok := errors.AsType[*jsontext.SyntacticError](err); ok { // newDecoder has checked the rest of the syntax
		return fmt.Errorf("an object has the field %.40q twice", twice.JSONPointer.LastToken())
	}
	wrong, ok := errors.AsType[*json.SemanticError](err)
	if !ok {
		return err
	}
	switch field := strings.ToLower(wrong.JSONPointer.LastToken()); {
	case errors.Is(err, json.ErrUnknownName):
		return fmt.Errorf("unknown field %.40q", field)
	case field == "":
		return errors.New("each key must be an object, with the fields key and value")
	case wrong.GoType == reflect.TypeFor[string]():
		return fmt.Errorf("the field %s must be text", field)
	default:
		return fmt.Errorf("the field %s must be a whole number", field)
	}
}

func (p *dumpParser) etcd() error {
	p.format = formatEtcd
	begin, header, counted := p.at, false, 0
	err := p.eachField(func(name string) error {
		if name == "kvs" {
			return p.list(p.etcdPair)
		}
		value, err := p.d.ReadValue()
		switch {
		case err != nil:
		case name == "header":
			header = true
		case name == "count": // etcd's gateway puts numbers between quotes
			if counted, err = strconv.Atoi(string(plainValue(value))); err != nil {
				err = errors.New("the field count must be a whole number")
			}
		case name != "more":
			err = fmt.Errorf("%w: %s has the field %.40q", errNoDump, p.place(p.at), name)
		case value.Kind() != 'f':
			err = errors.New("etcd had more keys than the file has: write it without --limit")
		}
		return err
	})
	if err != nil {
		return err
	}
	switch p.at = begin; {
	case !header && len(p.pairs) == 0:
		return errNoDump
	case counted != 0 && len(p.pairs)+len(p.skipped) == 0:
		return errors.New("the file only counts the keys: write it without --count-only")
	}
	if counted > len(p.pairs)+len(p.skipped) {
		const doubt = `etcd has counted %d keys, and the file has only %d: write it again without a filter, or remove its field "count" if you want only these`
		p.doubts = append(p.doubts, fmt.Sprintf(doubt, counted, len(p.pairs)+len(p.skipped)))
	}
	p.valueless = len(p.pairs) > 0 && !p.valued
	return nil
}

func (p *dumpParser) etcdPair(element []byte) error {
	var e struct {
		Key, Value     string
		Lease, Version jsontext.Value
		Created        jsontext.Value `json:"create_revision"`
		Modified       jsontext.Value `json:"mod_revision"`
	}
	if err := decodeFields(element, &e); err != nil {
		return err
	}
	key, err := base64.StdEncoding.DecodeString(e.Key)
	if err != nil {
		return fmt.Errorf("the key %.100q is not base64", e.Key)
	}
	p.valued = p.valued || e.Value != ""
	if lease := string(plainValue(e.Lease)); lease != "" && lease != "0" { // without its lease, a lock would be held for ever
		p.skipped = append(p.skipped, printable(string(key))+": it has a lease, so its owner must write it again")
		return p.count()
	}
	value, err := base64.StdEncoding.DecodeString(e.Value)
	if err != nil {
		return fmt.Errorf("the value of %.100q is not base64", key)
	}
	return p.add(string(key), value, 0, expiry{})
}

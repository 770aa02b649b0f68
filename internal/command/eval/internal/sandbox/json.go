package sandbox

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// This file has the Lua library cjson: encode, decode, null and the settings.

// maxJSONDepth limits the nesting. A script can only lower it.
const maxJSONDepth = 1000

// jsonSettings last until the script ends. In Redis, they would affect later scripts too.
type jsonSettings struct {
	encodeDepth, decodeDepth, precision int
	sparseRatio, sparseSafe             int
	// These have the value 0 for off and 1 for on. encodeInvalid may also be encodeNull.
	convertSparse, keepBuffer, encodeInvalid, decodeInvalid int
}

const encodeNull = 2

var defaultJSON = jsonSettings{
	encodeDepth: maxJSONDepth, decodeDepth: maxJSONDepth, precision: 14, sparseRatio: 2, sparseSafe: 10, keepBuffer: 1, decodeInvalid: 1,
}

// numberSetting sets a setting to argument i, if there is one, and returns the setting.
func numberSetting(l *lua.LState, i int, setting *int, least, most int) lua.LValue {
	if l.Get(i) != lua.LNil {
		n := integer(l, i)
		if n < least || n > most {
			l.ArgError(i, fmt.Sprintf("expected integer between %d and %d", least, most))
		}
		*setting = n
	}
	return lua.LNumber(*setting)
}

// switchSetting is like numberSetting, for a first argument that is a boolean or one of the words.
func switchSetting(l *lua.LState, setting *int, words ...string) lua.LValue {
	words = append([]string{"off", "on"}, words...)
	switch v := l.Get(1); v {
	case lua.LNil:
	case lua.LFalse:
		*setting = 0
	case lua.LTrue:
		*setting = 1
	default:
		i := slices.Index(words, StringArg(l, 1))
		if i < 0 {
			l.ArgError(1, fmt.Sprintf("invalid option '%.100s'", v))
		}
		*setting = i
	}
	if *setting > 1 {
		return lua.LString(words[*setting])
	}
	return lua.LBool(*setting == 1)
}

// jsonNull stands for null in tables, which cannot contain nil.
var jsonNull = &lua.LUserData{}

func (s *Sandbox) jsonFunctions() map[string]lua.LGFunction {
	set := &s.json
	numeric := func(setting *int, most int) lua.LGFunction {
		return func(l *lua.LState) int { l.Push(numberSetting(l, 1, setting, 1, most)); return 1 }
	}
	onOff := func(setting *int, words ...string) lua.LGFunction {
		return func(l *lua.LState) int { l.Push(switchSetting(l, setting, words...)); return 1 }
	}
	return map[string]lua.LGFunction{
		"encode_max_depth":        numeric(&set.encodeDepth, math.MaxInt32),
		"decode_max_depth":        numeric(&set.decodeDepth, math.MaxInt32),
		"encode_number_precision": numeric(&set.precision, 14),
		"encode_keep_buffer":      onOff(&set.keepBuffer),
		"encode_invalid_numbers":  onOff(&set.encodeInvalid, "null"),
		"decode_invalid_numbers":  onOff(&set.decodeInvalid),
		"encode_sparse_array": func(l *lua.LState) int {
			l.SetTop(3)
			l.Push(switchSetting(l, &set.convertSparse))
			l.Push(numberSetting(l, 2, &set.sparseRatio, 0, math.MaxInt32))
			l.Push(numberSetting(l, 3, &set.sparseSafe, 0, math.MaxInt32))
			return 3
		},
		"encode": func(l *lua.LState) int {
			var out strings.Builder
			s.encodeJSON(&out, l.CheckAny(1), 0)
			l.Push(lua.LString(out.String()))
			return 1
		},
		"decode": func(l *lua.LState) int {
			d := &jsonDecoder{Sandbox: s, text: StringArg(l, 1)}
			v := d.value(0)
			d.space()
			if d.at < len(d.text) {
				d.fail("the end")
			}
			l.Push(v)
			return 1
		},
	}
}

func (s *Sandbox) encodeJSON(out *strings.Builder, v lua.LValue, depth int) {
	s.meter.Step()
	s.meter.Grow(out.Len(), 1)
	switch v := v.(type) {
	case lua.LString:
		s.quoteJSON(out, string(v))
	case lua.LNumber:
		switch invalid := math.IsInf(float64(v), 0) || math.IsNaN(float64(v)); {
		case invalid && s.json.encodeInvalid == 0:
			Fail("Cannot serialise number: must not be NaN or Inf") //nolint:misspell // cjson's word
		case invalid && s.json.encodeInvalid == encodeNull:
			out.WriteString("null")
		default:
			out.WriteString(FormatNumber(float64(v), s.json.precision))
		}
	case lua.LBool:
		out.WriteString(strconv.FormatBool(bool(v)))
	case *lua.LNilType:
		out.WriteString("null")
	case *lua.LTable:
		depth++
		if depth > min(s.json.encodeDepth, maxJSONDepth) {
			Fail("Cannot serialise, excessive nesting (%d)", depth) //nolint:misspell // cjson's word
		}
		s.meter.Allocate(ElementBytes)
		if n := s.jsonLength(v); n > 0 {
			s.encodeArray(out, v, n, depth)
		} else {
			s.encodeObject(out, v, depth)
		}
	default:
		if v != jsonNull {
			Fail("Cannot serialise %s: type not supported", v.Type()) //nolint:misspell // cjson's word
		}
		out.WriteString("null")
	}
}

func (s *Sandbox) encodeArray(out *strings.Builder, t *lua.LTable, n, depth int) {
	for i := range n {
		out.WriteByte("[,"[min(i, 1)])
		s.encodeJSON(out, Item(t, i+1), depth)
	}
	out.WriteByte(']')
}

func (s *Sandbox) encodeObject(out *strings.Builder, t *lua.LTable, depth int) {
	separator := byte('{')
	for key, value := range s.All(t) {
		name, ok := Text(key)
		if !ok {
			Fail("Cannot serialise table: table key must be a number or string") //nolint:misspell // cjson's word
		}
		out.WriteByte(separator)
		separator = ','
		s.quoteJSON(out, name)
		out.WriteByte(':')
		s.encodeJSON(out, value, depth)
	}
	if separator == '{' {
		out.WriteByte('{')
	}
	out.WriteByte('}')
}

// countKeys returns the number of keys, and the highest key. That is -1 unless all keys are
// positive integers.
func (s *Sandbox) countKeys(t *lua.LTable) (n, highest int) {
	for key := range s.All(t) {
		n++
		if f, ok := key.(lua.LNumber); !ok || f < 1 || f != lua.LNumber(math.Floor(float64(f))) || f > math.MaxInt32 {
			highest = -1
		} else if highest >= 0 {
			highest = max(highest, int(f))
		}
	}
	return n, highest
}

// jsonLength returns the length of the array that stands for a table, or less than 1 for an object.
// Elements may be missing, but it is an error if most of them are.
func (s *Sandbox) jsonLength(t *lua.LTable) int {
	n, highest := s.countKeys(t)
	if set := &s.json; set.sparseRatio > 0 && highest > set.sparseSafe && int64(highest) > int64(set.sparseRatio)*int64(n) {
		if set.convertSparse == 0 {
			Fail("Cannot serialise table: excessively sparse array") //nolint:misspell // cjson's word
		}
		return 0
	}
	return highest
}

func (s *Sandbox) quoteJSON(out *strings.Builder, str string) {
	const short = "btnvfr" // escapes of the bytes 8 to 13; JSON has no \v
	out.WriteByte('"')
	for i := range len(str) {
		s.meter.Grow(out.Len(), len(`\u0000`))
		switch c := str[i]; {
		case c == '"' || c == '\\' || c == '/':
			out.Write([]byte{'\\', c})
		case c >= '\b' && c <= '\r' && c != '\v':
			out.Write([]byte{'\\', short[c-'\b']})
		case c < ' ' || c == 0x7f:
			fmt.Fprintf(out, "\\u%04x", c)
		default:
			out.WriteByte(c)
		}
	}
	out.WriteByte('"')
}

type jsonDecoder struct {
	*Sandbox
	text string
	at   int
}

func (d *jsonDecoder) fail(expected string) {
	d.space()
	Fail("Expected %s at character %d", expected, d.at+1)
}

func (d *jsonDecoder) space() {
	for d.at < len(d.text) && strings.IndexByte(" \t\r\n", d.text[d.at]) >= 0 {
		d.at++
	}
}

// take skips white space, and then the next byte if it is c. It reports whether it was.
func (d *jsonDecoder) take(c byte) bool {
	d.space()
	if d.at < len(d.text) && d.text[d.at] == c {
		d.at++
		return true
	}
	return false
}

func (d *jsonDecoder) value(depth int) lua.LValue {
	d.meter.Step()
	d.meter.Allocate(ElementBytes)
	d.space()
	rest := d.text[d.at:]
	for word, v := range map[string]lua.LValue{"null": jsonNull, "true": lua.LTrue, "false": lua.LFalse} {
		if strings.HasPrefix(rest, word) {
			d.at += len(word)
			return v
		}
	}
	switch {
	case d.take('['):
		return d.array(d.deeper(depth))
	case d.take('{'):
		return d.object(d.deeper(depth))
	case rest != "" && rest[0] == '"':
		return lua.LString(d.str())
	}
	return d.number(rest)
}

func (d *jsonDecoder) deeper(depth int) int {
	depth++
	if depth > min(d.json.decodeDepth, maxJSONDepth) {
		Fail("Found too many nested data structures (%d) at character %d", depth, d.at)
	}
	return depth
}

// number parses the number with which rest begins. Unless a script forbids it, cjson accepts all
// that C does, such as 0x10 and inf.
func (d *jsonDecoder) number(rest string) lua.LValue {
	n := strings.IndexAny(rest, ",]} \t\r\n")
	if n < 0 {
		n = len(rest)
	}
	f, ok := parseNumber(rest[:n])
	if !ok || rest[0] == '.' {
		d.fail("value")
	}
	digits := strings.TrimPrefix(rest[:n], "-")
	leadingZero := len(digits) > 1 && digits[0] == '0' && !strings.ContainsAny(digits[1:2], ".eE")
	if d.json.decodeInvalid == 0 && (digits[0] < '0' || digits[0] > '9' || leadingZero) {
		d.fail("value")
	}
	d.at += n
	return lua.LNumber(f)
}

func (d *jsonDecoder) array(depth int) lua.LValue {
	t := d.State.CreateTable(fewFields, 0)
	if d.take(']') {
		return t
	}
	for i := 1; ; i++ {
		t.RawSetInt(i, d.value(depth))
		if d.take(']') {
			return t
		}
		if !d.take(',') {
			d.fail("comma or array end")
		}
	}
}

func (d *jsonDecoder) object(depth int) lua.LValue {
	t := d.State.CreateTable(0, fewFields)
	if d.take('}') {
		return t
	}
	for {
		d.space()
		if d.at == len(d.text) || d.text[d.at] != '"' {
			d.fail("object key string")
		}
		key := d.str()
		if !d.take(':') {
			d.fail("colon")
		}
		t.RawSetString(key, d.value(depth))
		if d.take('}') {
			return t
		}
		if !d.take(',') {
			d.fail("comma or object end")
		}
	}
}

// str parses a string. The next byte is the opening quote.
func (d *jsonDecoder) str() string {
	d.at++
	rest := d.text[d.at:]
	if i := strings.IndexAny(rest, `"\`); i >= 0 && rest[i] == '"' { // most strings need no decoding
		d.at += i + 1
		d.meter.Allocate(i)
		return strings.Clone(rest[:i]) // see copied
	}
	var out []byte
	for d.at < len(d.text) {
		d.meter.Allocate(1)
		c := d.text[d.at]
		d.at++
		switch c {
		case '"':
			d.meter.Allocate(len(out))
			return string(out)
		case '\\':
			out = d.escape(out)
		default:
			out = append(out, c)
		}
	}
	Fail("Expected value but found unexpected end of string at character %d", d.at+1)
	return ""
}

func (d *jsonDecoder) escape(out []byte) []byte {
	if d.at == len(d.text) {
		return out // str reports the missing quote
	}
	c := d.text[d.at]
	d.at++
	if i := strings.IndexByte(`"\/bfnrt`, c); i >= 0 {
		return append(out, "\"\\/\b\f\n\r\t"[i])
	}
	unit, ok := d.unit(c)
	if ok && utf16.IsSurrogate(unit) && strings.HasPrefix(d.text[d.at:], `\u`) {
		d.at += 2
		low, _ := d.unit('u')
		unit = utf16.DecodeRune(unit, low)
		ok = unit != utf8.RuneError
	}
	if !ok || utf16.IsSurrogate(unit) {
		Fail("Expected value but found invalid escape code at character %d", d.at)
	}
	return utf8.AppendRune(out, unit)
}

// unit parses the four digits after \u.
func (d *jsonDecoder) unit(c byte) (rune, bool) {
	if c != 'u' || d.at+4 > len(d.text) {
		return 0, false
	}
	n, err := strconv.ParseUint(d.text[d.at:d.at+4], 16, 16)
	d.at += 4
	return rune(n), err == nil
}

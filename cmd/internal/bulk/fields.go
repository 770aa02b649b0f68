package bulk

// This file looks at the fields of a JSON object without decoding their values.

import (
	"encoding/json"
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cmd/internal/snapshot"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxFields limits the fields of one row.
const maxFields = 256

const jsonSpace = " \t\r\n"

// valueLength returns the length of the JSON value with which text begins. It checks no syntax.
func valueLength(text string) int {
	depth, inString := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			if inString = !inString; !inString && depth == 0 {
				return i + 1
			}
		case inString:
		case c == '{' || c == '[':
			depth++
		case depth == 0 && strings.IndexByte(",}]"+jsonSpace, c) >= 0:
			return i
		case c == '}' || c == ']':
			if depth--; depth == 0 {
				return i + 1
			}
		}
	}
	return len(text)
}

// fieldsOf yields the names, in lower case, and the undecoded values of the object with which text
// begins. It ends early if the syntax is wrong.
func fieldsOf(text string) iter.Seq2[string, string] {
	return func(yield func(name, value string) bool) {
		take := func(after string) string {
			text = strings.TrimLeft(text, jsonSpace)
			if !strings.HasPrefix(text, after) {
				text = ""
			}
			text = strings.TrimLeft(strings.TrimPrefix(text, after), jsonSpace)
			value := text[:valueLength(text)]
			text = text[len(value):]
			return value
		}
		for after := "{"; ; after = "," {
			name, value := take(after), take(":")
			if len(name) < 2 || value == "" {
				return
			}
			plain := name[1 : len(name)-1]
			if strings.Contains(plain, `\`) {
				_ = json.Unmarshal([]byte(name), &plain) // the decoder reports bad syntax
			}
			// Package json folds ſ to s, and ToLower alone does not.
			if !yield(strings.ToLower(strings.ToUpper(plain)), value) {
				return
			}
		}
	}
}

// rowFields are the fields of the type row.
var rowFields = strings.Fields(`key key_base64 value value_base64 revision cursor kind type length field member score id fields
	field_base64 member_base64 encoding db flags namespace partition session lockindex createindex modifyindex
	lease ` + snapshot.ExpiryField + " " + ttlField)

// checkFields refuses a row that package json would change without a word, and notes the fields
// that mean nothing. A value that is an object stays as it was written, so its own fields do not
// matter.
func (p *dumpParser) checkFields(element []byte) error {
	var names []string
	for name, value := range fieldsOf(string(element)) {
		switch {
		case slices.Contains(names, name):
			return fmt.Errorf("an object has the field %.40q twice", name)
		case len(names) == maxFields:
			return fmt.Errorf("an object has more than %d fields", maxFields)
		case !slices.Contains(rowFields, name):
			if mayMeanExpiry(name) && !meansNever(string(plainValue([]byte(value)))) {
				return unclearExpiry("field", name)
			}
			if len(p.unknown) < 20 && !slices.Contains(p.unknown, name) {
				p.unknown = append(p.unknown, name)
			}
		case value[0] == '"' && strings.Contains(value, `\u`):
			if err := input.CheckJSON([]byte(value)); err != nil {
				return err
			}
		}
		names = append(names, name)
	}
	return nil
}

// keyText is the field of a key: a string, or a number as it was written.
type keyText string

func (k *keyText) UnmarshalJSON(text []byte) error {
	if text[0] == '-' || '0' <= text[0] && text[0] <= '9' {
		*k = keyText(text)
		return nil
	}
	if json.Unmarshal(text, (*string)(k)) != nil {
		return fmt.Errorf("a key must be text or a number, not %.40s", text)
	}
	return nil
}

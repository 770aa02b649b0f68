package bulk

// This file refuses JSON whose values contradict its fields. Rows with "flags" are Consul's, whose
// values are base64. But other tools use these fields with plain values, or write base64 without
// them, and words such as true and 8080 are valid base64.

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const chooseEncoding = "give --format jsonl to store the values as they are written, or --format consul to decode them"

// doubt says whether the values that are read in one way, as base64 or as text, may be meant the
// other way.
type doubt struct {
	key     string // the first one whose value may be
	refuted bool   // some value cannot be
}

// maxWordBytes is the longest text that counts as a word or a number: a SHA-512 in hex.
const maxWordBytes = 128

var wordOrNumber = regexp.MustCompile(`^([A-Z]?[a-z/]+[0-9]*|[0-9a-f]+|[A-Z]+)$`)

func isWord(text string) bool { return len(text) <= maxWordBytes && wordOrNumber.MatchString(text) }

// isSurelyBase64 reports whether nobody would write a value so, unless it is to be decoded.
func isSurelyBase64(written string, decoded []byte) bool {
	return !isWord(written) && (isText(string(decoded)) || strings.HasSuffix(written, "="))
}

// decodeValue reads the value of one of Consul's rows.
func (p *dumpParser) decodeValue(r *row) ([]byte, error) {
	value, err := base64.StdEncoding.DecodeString(string(plainValue(r.Value)))
	if err != nil || r.Value.Kind() != '"' {
		return nil, fmt.Errorf(`the value of %.100q is not base64, as in Consul's rows with "flags"; for plain text, give --format jsonl`, r.Key)
	}
	switch written := string(r.Value[1 : len(r.Value)-1]); { // with its escapes: see encodeConsul
	case p.asked != "" || len(value) == 0:
	case isWord(written) && !isText(string(value)):
		return nil, fmt.Errorf("the value of %.100q does not decode to text, so it seems to be no base64: %s", r.Key, chooseEncoding)
	case isSurelyBase64(written, value):
		p.asBase64.refuted = true
	default:
		p.asBase64.key = cmp.Or(p.asBase64.key, r.Key)
	}
	return value, nil
}

// notePlain takes a value that is read as text. In a list, as Consul writes one, the base64 of any
// bytes raises a doubt. On lines, only that of text does.
func (p *dumpParser) notePlain(key string, value []byte, listed bool) {
	if p.asPlain.refuted {
		return
	}
	switch decoded, err := base64.StdEncoding.Strict().DecodeString(string(value)); {
	case err != nil, !listed && !isText(string(decoded)):
		p.asPlain.refuted = true
	case len(value) > 0 && isSurelyBase64(string(value), decoded):
		p.asPlain.key = cmp.Or(p.asPlain.key, key)
	}
}

// consulLayout matches the beginning of a file that export or "consul kv export" has written.
var consulLayout = regexp.MustCompile(`^\s*\[\r?\n\t\{\r?\n\t\t"key": ".*",\r?\n\t\t"flags": `)

// checkBase64 refuses a file whose values may be meant the other way.
func (p *dumpParser) checkBase64() error {
	if p.textInList && p.format == formatConsul {
		p.at = 0
		return errors.New(`only some rows have Consul's field "flags": ` + chooseEncoding)
	}
	p.asBase64.refuted = p.asBase64.refuted || consulLayout.MatchString(p.text)
	for _, d := range []doubt{p.asBase64, p.asPlain} {
		if d.key != "" && !d.refuted {
			p.at = p.seen[d.key]
			return fmt.Errorf("the value of %.100q may be plain text or base64: %s", d.key, chooseEncoding)
		}
	}
	return nil
}

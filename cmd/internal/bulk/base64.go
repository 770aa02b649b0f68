package bulk

// This file decides whether the values of JSON rows are base64 or plain text. Consul writes base64,
// but other tools use its field names with plain values, and words such as true and 8080 are valid
// base64. A file is refused unless its values tell.

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

const plainForms = `a list, and rows with "flags", are Consul's form, whose values are base64; for plain text, give --format jsonl`

var errNotBase64 = errors.New("not base64")

// base64Values collects the signs that the values of a file are not what its form says.
type base64Values struct {
	flags bool // some row has flags, as all that Consul writes have

	// These are about the values that are read as base64.
	word     string // the first key whose value looks like a word or a number, and does not decode to text
	unproven string // the first key whose value may as well be plain text
	proven   bool   // some value can only be base64

	// These are about the values that are read as text.
	plain, likeEncoded int
	surelyEncoded      bool
}

// maxWordBytes is the longest text that counts as a word or a number: a SHA-512 in hex.
const maxWordBytes = 128

var wordOrNumber = regexp.MustCompile(`^([A-Z]?[a-z/]+[0-9]*|[0-9a-f]+|[A-Z]+)$`)

func isWord(text string) bool { return len(text) <= maxWordBytes && wordOrNumber.MatchString(text) }

// note takes a value as it stands in the file, and decoded.
func (b *base64Values) note(key, written string, value []byte) {
	switch word, text := isWord(written), isText(string(value)); {
	case len(value) == 0:
	case word && !text:
		b.word = cmp.Or(b.word, key)
	case !word && (text || strings.HasSuffix(written, "=")):
		b.proven = true
	default:
		b.unproven = cmp.Or(b.unproven, key)
	}
}

func (b *base64Values) notePlain(value []byte) {
	if len(value) == 0 {
		return
	}
	b.plain++
	if decoded, err := base64.StdEncoding.Strict().DecodeString(string(value)); err == nil && isText(string(decoded)) {
		b.likeEncoded++
		b.surelyEncoded = b.surelyEncoded || !isWord(string(value))
	}
}

// consulLayout matches the beginning of a file that export or "consul kv export" has written.
var consulLayout = regexp.MustCompile(`^\s*\[\r?\n\t\{\r?\n\t\t"key": ".*",\r?\n\t\t"flags": `)

// checkBase64 refuses a file whose values may be meant the other way.
func (p *dumpParser) checkBase64() error {
	const choose = "give --format jsonl to store the values as they are written, or --format consul to decode them"
	switch b := p.encoded; {
	case b.word != "":
		p.at = p.seen[b.word]
		return fmt.Errorf("the value of %.100q does not decode to text, so it seems to be %w: %s", b.word, errNotBase64, choose)
	case b.unproven != "" && !b.proven && !consulLayout.MatchString(p.text):
		p.at = p.seen[b.unproven]
		return fmt.Errorf("the value of %.100q may be plain text or base64: %s", b.unproven, choose)
	case b.surelyEncoded && b.likeEncoded == b.plain:
		p.at = 0
		return errors.New("all values look like base64: " + choose)
	}
	return nil
}

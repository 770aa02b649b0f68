package bulk

// This file reads CSV, with any usual separator, and the text of "raftcask list --values".

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// maxTitleLines is how many lines may stand above the header of a table.
const maxTitleLines = 50

// header is the row that names the columns of a table.
type header struct {
	offset    int // in the text
	separator rune
	cells     []string       // as they were written
	columns   map[string]int // the position of each column that has a meaning
}

// columnNames has the names of each column, the best one first.
var columnNames = map[string][]string{
	"key": {"key", "keys", "name", "setting"}, "value": {"value", "values", "val"},
	"key_base64": {"key_base64"}, "value_base64": {"value_base64"}, "flags": {"flags"}, "type": {"type"},
}

func newReader(text string, separator rune) *csv.Reader {
	r := csv.NewReader(strings.NewReader(text))
	r.Comma, r.FieldsPerRecord = separator, -1
	return r
}

// findHeader returns the first line that names a column of keys and one of values.
func findHeader(text string) (header, bool) {
	separators, offset, number := ",;\t|", 0, 0
	for line := range strings.Lines(text) {
		if named, ok := strings.CutPrefix(strings.TrimPrefix(line, `"`), "sep="); ok && named != "" {
			separators = named[:1] + separators
		}
		for _, separator := range separators {
			r := newReader(line, separator)
			r.TrimLeadingSpace = separator != '\t' && strings.Contains(line, ` "`)
			cells, _ := r.Read() // a title need not be valid CSV
			h := header{offset, separator, cells, findColumns(cells)}
			listed := slices.ContainsFunc(cells, func(cell string) bool { return strings.Contains(strings.TrimSpace(cell), "\t") })
			if !listed && (h.has("key") || h.has("key_base64")) && (h.has("value") || h.has("value_base64")) {
				return h, true
			}
		}
		if offset, number = offset+len(line), number+1; number > maxTitleLines {
			break
		}
	}
	return header{}, false
}

func findColumns(cells []string) map[string]int {
	columns := map[string]int{}
	for column, names := range columnNames {
		for _, name := range names {
			if i := slices.IndexFunc(cells, func(cell string) bool { return sameName(cell, name) }); i >= 0 {
				columns[column] = i
				break
			}
		}
	}
	return columns
}

func sameName(a, b string) bool {
	const padding = " \t\u00a0\ufeff"
	return strings.EqualFold(strings.Trim(a, padding), strings.Trim(b, padding))
}

func (h header) has(column string) bool {
	_, ok := h.columns[column]
	return ok
}

// cell returns "" if the table or the row lacks the column.
func (h header) cell(cells []string, column string) string {
	if i, ok := h.columns[column]; ok && i < len(cells) {
		return cells[i]
	}
	return ""
}

// encoded returns the cell in a column for base64, or nil if it is empty.
func (h header) encoded(cells []string, column string) *string {
	if text := strings.TrimSpace(h.cell(cells, column)); text != "" {
		return &text
	}
	return nil
}

func blank(cell string) bool { return strings.TrimSpace(cell) == "" }

func allBlank(cells []string) bool { return blank(strings.Join(cells, "")) }

func (p *dumpParser) table(h header) error {
	if err := p.checkHeader(h); err != nil {
		return err
	}
	// Spaces are padding only if the header has them too.
	padded := slices.ContainsFunc(h.cells, func(cell string) bool { return !blank(cell) && cell != strings.TrimSpace(cell) })
	first, _, _ := strings.Cut(p.text[h.offset:], "\n")
	r := newReader(p.text[h.offset:], h.separator)
	r.TrimLeadingSpace = h.separator != '\t' && h.separator != ' ' && strings.Contains(first, string(h.separator)+" ")
	p.consul = h.has("flags")
	for {
		p.at = len(p.text) - len(strings.TrimLeft(p.text[h.offset+int(r.InputOffset()):], "\n"))
		cells, err := r.Read()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return errors.New(`the quotes of this row do not match: put a cell with " between quotes, and double each " in it`)
		}
		for i := 0; padded && i < len(cells); i++ {
			cells[i] = strings.TrimSpace(cells[i])
		}
		if allBlank(cells) || slices.EqualFunc(cells, h.cells, sameName) { // joined files repeat the header
			continue
		}
		if err := p.tableRow(h, cells); err != nil {
			return err
		}
	}
}

// checkHeader names what the import leaves out: other columns, and the lines above the header.
func (p *dumpParser) checkHeader(h header) error {
	p.at = h.offset
	used := make([]bool, len(h.cells))
	for _, i := range h.columns {
		used[i] = true
		if slices.ContainsFunc(h.cells[i+1:], func(cell string) bool { return sameName(cell, h.cells[i]) }) {
			return fmt.Errorf("two columns are named %q", h.cells[i])
		}
	}
	var others []string
	for i, cell := range h.cells {
		if !used[i] && !blank(cell) {
			others = append(others, cell)
		}
	}
	if others != nil {
		p.warnf("these columns are left out: %.40q", others[:min(len(others), 20)])
	}
	for line := range strings.Lines(p.text[:h.offset]) {
		if title := strings.Trim(line, "\" \t\n"+string(h.separator)); title != "" && !strings.HasPrefix(title, "sep=") {
			p.warnf("this line above the header is left out: %.60q", title)
		}
	}
	return nil
}

// spoiled matches what spreadsheets make of long numbers and of formulas.
var spoiled = regexp.MustCompile(`^(\d[.,]\d+E\+\d\d|#(NAME\?|REF!|VALUE!|DIV/0!|N/A)|=".*")$`)

func (p *dumpParser) tableRow(h header, cells []string) error {
	if len(cells) == 1 && strings.HasPrefix(cells[0], "#") { // a comment
		return nil
	}
	for i, cell := range cells {
		// A first column without a name has the numbers of the rows.
		if !blank(cell) && (i >= len(h.cells) || i > 0 && blank(h.cells[i])) {
			return fmt.Errorf("the cell %.40q is in no column of the header: put a value with %q between quotes", cell, h.separator)
		}
		if strings.ContainsRune(cell, utf8.RuneError) {
			return fmt.Errorf("the cell %.40q has U+FFFD, which stands for bytes that were lost when the file was written", cell)
		}
	}
	key, keyErr := eitherForm("key", h.cell(cells, "key"), h.encoded(cells, "key_base64"))
	value, valueErr := eitherForm("value", h.cell(cells, "value"), h.encoded(cells, "value_base64"))
	flags, flagsErr := strconv.ParseUint("0"+strings.TrimSpace(h.cell(cells, "flags")), 10, 64)
	switch kind := strings.ToLower(strings.TrimSpace(h.cell(cells, "type"))); {
	case keyErr != nil:
		return keyErr
	case valueErr != nil:
		return valueErr
	case flagsErr != nil:
		return fmt.Errorf("the flags of %.100q must be a whole number", key)
	case slices.Contains(collectionTypes, kind):
		p.addCollection(string(key), kind)
		return nil
	case len(cells) <= h.columns["value"]:
		return fmt.Errorf("the row of %.100q has no value: end it in %q if the value is empty", key, h.separator)
	case spoiled.Match(value):
		p.warnf("%s: a spreadsheet may have changed the value to %.40q", printable(string(key)), value)
	}
	if text := h.cell(cells, "key"); text != strings.TrimSpace(text) {
		p.warnf("the key %.100q begins or ends with a space", text)
	}
	return p.add(string(key), value, flags)
}

// isListing reports whether text is the output of "raftcask list --values": each line has one tab.
// A key or a value in it may look like a header, but that is not in the first line, and the lines
// above it have values, which titles do not.
func isListing(text string, h header, found bool) bool {
	if found && blank(text[:h.offset]) {
		return false
	}
	offset, last := 0, ""
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, "\t")
		switch {
		case blank(line):
		case strings.Count(line, "\t") != 1, key == "":
			return false
		case found && (offset < h.offset && blank(value) || key < last && key[0] != '"' && last[0] != '"'):
			return false
		default:
			last = key
		}
		offset += len(line)
	}
	return true
}

var (
	listedCollection = regexp.MustCompile(`^\((` + strings.Join(collectionTypes, "|") + `) of \d+\)$`)
	likeHeader       = regexp.MustCompile(`^\s*\p{Lu}[\p{Ll} ]+\t\p{Lu}[\p{Ll} ]+\n`)
)

func (p *dumpParser) listing() error {
	if first := likeHeader.FindString(p.text); first != "" {
		p.warnf("%.60q is read as a key and its value; a header must name the columns key and value", strings.TrimSpace(first))
	}
	for line := range strings.Lines(p.text) {
		key, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		collection := listedCollection.FindStringSubmatch(value)
		key, keyErr := unquote(key)
		value, valueErr := unquote(value)
		switch {
		case strings.Trim(line, "\t\n") == "" || blank(line) && !strings.Contains(line, "\t"):
		case keyErr != nil || valueErr != nil:
			return errors.New(`the quotes are not those of "raftcask list"; a table from a spreadsheet needs a header with the columns key and value`)
		case collection != nil:
			p.addCollection(key, collection[1])
		default:
			if err := p.add(key, []byte(value), 0); err != nil {
				return err
			}
		}
		p.at += len(line)
	}
	return nil
}

// unquote is the inverse of cli.PlainOrQuoted.
func unquote(text string) (string, error) {
	if strings.HasPrefix(text, `"`) {
		return strconv.Unquote(text)
	}
	return text, nil
}

package bulk

// This file reads CSV, with any usual separator, and the text of "raftcask list --values".

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cmd/internal/snapshot"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxTitleLines is how many lines may stand above the header of a table.
const maxTitleLines = 50

// header is the row that names the columns of a table.
type header struct {
	offset int // in the text
	dialect
	cells      []string       // as they were written
	columns    map[string]int // the position of each column that has a meaning
	likeExpiry []int          // the other columns whose names may mean that keys expire
}

// columnNames has the names of each column, the best one first. Tables that people make themselves
// often have the column name or setting.
var columnNames = map[string][]string{
	"key": {"key", "keys", "name", "setting"}, "value": {"value", "values", "val"},
	"key_base64": {"key_base64"}, "value_base64": {"value_base64"}, "flags": {"flags"}, "type": {"type"},
	snapshot.ExpiryField: {snapshot.ExpiryField}, ttlField: {ttlField},
}

// findHeader returns the first line that names a column of keys and one of values.
func findHeader(text, separators string) (header, bool) {
	rest := text
	for range maxTitleLines + 1 {
		offset := len(text) - len(rest)
		var line string
		line, rest = cutLine(rest)
		if named, ok := strings.CutPrefix(strings.TrimPrefix(line, `"`), "sep="); ok && named != "" && named[0] < utf8.RuneSelf && !strings.Contains(separators, named[:1]) {
			separators = named[:1] + separators
		}
		for _, separator := range []byte(separators) {
			r := rowReader{dialect: dialect{separator: separator, padded: strings.Contains(line, ` "`)}, rest: line}
			if r.next() != nil { // a title need not be valid CSV
				continue
			}
			h := header{offset: offset, dialect: r.dialect, cells: r.cells, columns: findColumns(r.cells)}
			listed := slices.ContainsFunc(h.cells, func(cell string) bool { return strings.Contains(strings.TrimSpace(cell), "\t") })
			if !listed && (h.has("key") || h.has("key_base64")) && (h.has("value") || h.has("value_base64")) {
				// Spaces are padding only if the header has them too.
				h.padded = h.padded || slices.ContainsFunc(h.cells, func(cell string) bool { return !blank(cell) && cell != strings.TrimSpace(cell) })
				h.oldMac = text[offset+len(line):len(text)-len(rest)] == "\r"
				return h, true
			}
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

func allBlank(cells []string) bool {
	return !slices.ContainsFunc(cells, func(cell string) bool { return !blank(cell) })
}

// table reads the rows below a header. The text must have its own line ends.
func (p *dumpParser) table(h header) error {
	if err := p.checkHeader(h); err != nil {
		return err
	}
	first, rows := cutLine(p.text[h.offset:])
	// Database clients and awk separate by tabs or bars, and quote nothing.
	mayBeRaw := p.asked == "" && strings.IndexByte(rawSeparators, h.separator) >= 0 && !strings.Contains(first, `"`)
	h.unquoted = p.asked == formatRawTSV
	switch {
	case h.unquoted:
		p.format = formatRawTSV
	case h.separator == '\t':
		p.format = formatTSV
	default:
		p.format = formatCSV
	}
	for i, name := range h.cells {
		if mayMeanExpiry(name) {
			h.likeExpiry = append(h.likeExpiry, i)
		}
	}
	for r := (rowReader{dialect: h.dialect, rest: rows}); ; {
		if r.rest = strings.TrimLeft(r.rest, "\r\n"); r.rest == "" {
			return nil
		}
		p.at = len(p.text) - len(r.rest)
		if line, rest := h.comment(r.rest); line != "" {
			if r.rest = rest; strings.IndexByte(line, h.separator) >= 0 {
				p.warnf("this line is taken for a comment, and left out; if it is a key, put that between quotes: %.60q", line)
			}
			continue
		}
		marked := r.rest[0] == '#' && h.mayHaveComments()
		switch err := r.next(); {
		case mayBeRaw && (errors.Is(err, errQuotes) || r.quoted && r.bare):
			return fmt.Errorf("it is unclear whether quotes enclose the cells: give --format %s if they do, or --format %s if they are plain characters", p.format, formatRawTSV)
		case err != nil:
			return err
		case allBlank(r.cells):
		case slices.EqualFunc(r.cells, h.cells, sameName): // joined files repeat the header
			p.warnf("a row that repeats the header is left out")
		default:
			if err := p.tableRow(h, r.cells); err != nil {
				return err
			} else if marked {
				p.warnf("%.60q is read as a key; a comment needs a space after the #", r.cells[0])
			}
		}
	}
}

// mayHaveComments is false if a row begins with a value, or if export has written the table.
func (h header) mayHaveComments() bool {
	return h.has("key") && h.columns["key"] == 0 && !h.has("key_base64")
}

// comment returns the comment with which text begins, or "".
func (h header) comment(text string) (line, rest string) {
	if text[0] != '#' {
		return "", text
	}
	if line, rest = cutLine(text); strings.IndexByte(line, h.separator) < 0 || strings.HasPrefix(line, "# ") && h.mayHaveComments() {
		return line, rest
	}
	return "", text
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
	for line := range strings.Lines(input.UnixLines(p.text[:h.offset])) {
		if title := strings.Trim(line, "\" \t\n"+string(rune(h.separator))); title != "" && !strings.HasPrefix(title, "sep=") {
			p.warnf("this line above the header is left out: %.60q", title)
		}
	}
	return nil
}

// spoiled matches what spreadsheets make of long numbers and of formulas.
var spoiled = regexp.MustCompile(`^(\d[.,]\d+E\+\d\d|#(NAME\?|REF!|VALUE!|DIV/0!|N/A)|=".*")$`)

func (p *dumpParser) tableRow(h header, cells []string) error {
	for i, cell := range cells {
		// A first column without a name has the numbers of the rows.
		if !blank(cell) && (i >= len(h.cells) || i > 0 && blank(h.cells[i])) {
			return fmt.Errorf("the cell %.40q is in no column of the header: put a value with %q between quotes", cell, h.separator)
		}
		if strings.ContainsRune(cell, utf8.RuneError) {
			return fmt.Errorf("the cell %.40q has U+FFFD, which stands for bytes that were lost when the file was written", cell)
		}
	}
	for _, i := range h.likeExpiry {
		if i < len(cells) && !meansNever(cells[i]) {
			return unclearExpiry("column", h.cells[i])
		}
	}
	e, expiryErr := parseExpiry(h.cell(cells, snapshot.ExpiryField), h.cell(cells, ttlField))
	key, keyErr := eitherForm("key", h.cell(cells, "key"), h.encoded(cells, "key_base64"))
	value, valueErr := eitherForm("value", h.cell(cells, "value"), h.encoded(cells, "value_base64"))
	flags, flagsErr := strconv.ParseUint("0"+strings.TrimSpace(h.cell(cells, "flags")), 10, 64)
	switch kind := strings.ToLower(strings.TrimSpace(h.cell(cells, "type"))); {
	case keyErr != nil:
		return keyErr
	case valueErr != nil:
		return valueErr
	case expiryErr != nil:
		return expiryErr
	case flagsErr != nil:
		return fmt.Errorf("the flags of %.100q must be a whole number", key)
	case slices.Contains(collectionTypes, kind):
		return p.addCollection(string(key), kind)
	case len(cells) <= h.columns["value"]:
		return fmt.Errorf("the row of %.100q has no value: end it in %q if the value is empty", key, h.separator)
	case p.asked == "" && spoiled.MatchString(h.cell(cells, "value")):
		return fmt.Errorf("a spreadsheet may have changed the value of %.100q to %.40q: open the columns as text, or give --format %s if the value is right", key, value, p.format)
	}
	if text := h.cell(cells, "key"); text != strings.TrimSpace(text) {
		p.warnf("the key %.100q begins or ends with a space", text)
	}
	return p.add(string(key), value, flags, e)
}

// isListing reports whether text may be the output of "raftcask list --values": each line has one
// tab. A key or a value in it may look like a header, and the keys above it would be lost as a
// title. So a text with a title is such an output if the lines of the title have values, and all
// keys are in order.
func isListing(text, title string) bool {
	offset, last := 0, ""
	title = input.UnixLines(title)
	for line := range strings.Lines(input.UnixLines(text)) {
		key, value, _ := strings.Cut(line, "\t")
		switch {
		case blank(line):
		case strings.Count(line, "\t") != 1, key == "":
			return false
		case offset < len(title) && blank(value):
			return false
		case title != "" && key < last && key[0] != '"' && last[0] != '"':
			return false
		default:
			last = key
		}
		offset += len(line)
	}
	return true
}

var listedCollection = regexp.MustCompile(`^\((` + strings.Join(collectionTypes, "|") + `) of \d+\)$`)

func (p *dumpParser) listing() error {
	p.format = formatList
	for line := range strings.Lines(p.text) {
		if line == "\n" {
			p.at++
			continue
		}
		key, value, tabbed := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		collection := listedCollection.FindStringSubmatch(value)
		key, keyErr := unquote(key)
		value, valueErr := unquote(value)
		switch {
		case strings.Trim(line, "\t\n") == "" || blank(line) && !strings.Contains(line, "\t"):
		case !tabbed || strings.Count(line, "\t") > 1:
			return errors.New(`a line of "raftcask list --values" has a key, one tab, and a value`)
		case keyErr != nil || valueErr != nil:
			return errors.New(`the quotes are not those of "raftcask list"; any other table needs a header with the columns key and value`)
		case collection != nil:
			if err := p.addCollection(key, collection[1]); err != nil {
				return err
			}
		default:
			if err := p.add(key, []byte(value), 0, expiry{}); err != nil {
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

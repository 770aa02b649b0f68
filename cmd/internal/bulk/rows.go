package bulk

// This file splits the text of a table into rows and cells. Package csv cannot read the tables that
// people save and type. It turns CRLF inside a cell into LF, and ends no row at a CR alone. It
// refuses 12" pizza and a space after a closing quote; with LazyQuotes it accepts them, but then a
// missing quote swallows the rows below.

import (
	"errors"
	"fmt"
	"strings"
)

// maxCells is the width of a sheet in Excel.
const maxCells = 16384

var (
	errQuotes = errors.New(`the quotes of this row do not match: put a cell that begins with " between quotes, and double each " in it`)
	errWide   = fmt.Errorf("this row has more than %d cells", maxCells)
)

// dialect is how a table is written.
type dialect struct {
	separator byte
	unquoted  bool // a quote is a plain character everywhere
	padded    bool // the spaces around a cell are no part of it
	oldMac    bool // a carriage return alone ends a row
}

// rowReader reads one row after the other. A cell is quoted only if it begins with a quote.
type rowReader struct {
	dialect
	rest  string
	cells []string // of the last row

	quoted bool // some cell was between quotes
	bare   bool // some other cell has had a quote
}

// next reads a row into r.cells.
func (r *rowReader) next() error {
	for r.cells = r.cells[:0]; len(r.cells) < maxCells; r.rest = r.rest[1:] {
		cell, err := r.cell()
		if err != nil {
			return err
		}
		r.cells = append(r.cells, cell)
		if n, ends := r.rowEnd(r.rest); ends {
			r.rest = r.rest[n:]
			return nil
		} else if r.rest[0] != r.separator {
			return errQuotes
		}
	}
	return errWide
}

// rowEnd reports whether text begins with the end of a row, and how long that is.
func (r *rowReader) rowEnd(text string) (n int, ends bool) {
	switch {
	case text == "":
		return 0, true
	case text[0] == '\n', text[0] == '\r' && (len(text) == 1 || r.oldMac && text[1] != '\n'):
		return 1, true
	}
	return 2, strings.HasPrefix(text, "\r\n")
}

func (r *rowReader) cell() (string, error) {
	r.skipPadding()
	if !r.unquoted && strings.HasPrefix(r.rest, `"`) {
		r.quoted = true
		return r.quotedCell()
	}
	n := 0
	for ; n < len(r.rest) && r.rest[n] != r.separator; n++ {
		if _, ends := r.rowEnd(r.rest[n:]); ends {
			break
		}
		r.bare = r.bare || r.rest[n] == '"'
	}
	cell := r.rest[:n]
	if r.rest = r.rest[n:]; r.padded {
		cell = strings.TrimSpace(cell)
	}
	return cell, nil
}

func (r *rowReader) quotedCell() (string, error) {
	for end := 1; ; end += 2 { // past a doubled quote
		i := strings.IndexByte(r.rest[end:], '"')
		if i < 0 {
			return "", errQuotes
		}
		if end += i; !strings.HasPrefix(r.rest[end:], `""`) {
			cell := strings.ReplaceAll(r.rest[1:end], `""`, `"`)
			r.rest = r.rest[end+1:]
			r.skipPadding()
			return cell, nil
		}
	}
}

func (r *rowReader) skipPadding() {
	if r.padded && r.separator != ' ' {
		r.rest = strings.TrimLeft(r.rest, " ")
	}
}

// cutLine returns the first line of a text without its end, whichever system has written it.
func cutLine(text string) (line, rest string) {
	i := strings.IndexAny(text, "\r\n")
	switch {
	case i < 0:
		return text, ""
	case strings.HasPrefix(text[i:], "\r\n"):
		return text[:i], text[i+2:]
	}
	return text[:i], text[i+1:]
}

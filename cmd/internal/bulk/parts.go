package bulk

// This file reads a file of export in parts, so that it may have any size. Each part gets the head
// and the tail of its form, which makes it a small dump. export writes the keys in order, so a
// check of that order finds a key that is in two parts.

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	// partBytes is the size after which a part ends with its next key.
	partBytes = 1 << 20
	// maxPartBytes has room for the longest key and value, if JSON needs six bytes for each byte.
	maxPartBytes = 2*partBytes + 6*maxValueBytes
)

var (
	exportedConsul = regexp.MustCompile(`^\[\n\t\{\n\t\t"key": "(\\.|[^"\\])*(",\n\t\t"flags":|[^:]{0,14}$)`)
	exportedLines  = regexp.MustCompile(`^\{("flags":\d+,)?"key(_base64)?":"(\\.|[^"\\])*(","(type":"string",|raftcask_expires_at":)|.{0,23}$)`)
	// Release 0.12 and earlier wrote no column of expiry times.
	exportedTable = regexp.MustCompile(`^\x{feff}key([,\t])value.flags.key_base64.value_base64(.raftcask_expires_at)?\n`)

	errNotAsExported = errors.New("a file of this size must be as export writes it")
)

// exportedFormat returns the format in which export may have written a file, or "". The head of
// the file may end within its first key.
func exportedFormat(head []byte) string {
	switch {
	case exportedConsul.Match(head):
		return formatConsul
	case exportedLines.Match(head):
		return formatLines
	case exportedMap.Match(head):
		return formatMap
	}
	if header := exportedTable.FindSubmatch(head); header != nil {
		return map[string]string{",": formatCSV, "\t": formatTSV}[string(header[1])]
	}
	return ""
}

// checkParts checks all of an exported file. The result reads the file again for its keys.
func (s *sourceFile) checkParts(ctx context.Context, prefix string, maxValue int) (*checkedDump, error) {
	all := &checkedDump{dump: dump{format: s.exported}, inParts: true}
	now := time.Now() // both readings must leave out the same expired keys
	err := s.eachPart(ctx, prefix, maxValue, now, func(part dump) error {
		all.note(part)
		all.expired += part.expired
		for _, warning := range part.warnings {
			if len(all.warnings) < maxWarnings && !slices.Contains(all.warnings, warning) {
				all.warnings = append(all.warnings, warning)
			}
		}
		return nil
	})
	all.noteExpired()
	all.each = func(visit func(pair) error) error {
		keys := 0
		err := s.eachPart(ctx, prefix, maxValue, now, func(part dump) error {
			keys += len(part.pairs)
			return part.eachPair(visit)
		})
		if err == nil && keys != all.keys {
			return errors.New("the file has changed since it was checked")
		}
		return err
	}
	return all, err
}

func (s *sourceFile) eachPart(ctx context.Context, prefix string, maxValue int, now time.Time, visit func(dump) error) error {
	in, err := s.rewind()
	if err != nil {
		return err
	}
	parts, last := partReader{in: in, format: s.exported, form: formOf(s.exported)}, ""
	head, _ := in.Peek(in.Size()) // the first part meets the error again
	if header := exportedTable.Find(head); header != nil {
		parts.form.head = string(header)
	}
	for !parts.ended && ctx.Err() == nil {
		text, linesBefore, err := parts.next()
		if err != nil {
			return err
		}
		part, err := parseText(text, linesBefore, s.asked, prefix, maxValue, now)
		if err != nil {
			return err
		}
		if part.format != s.exported || part.watched || len(part.skipped)+len(part.problems) > 0 {
			return fmt.Errorf("it has rows of another kind after line %d, and %w", linesBefore, errNotAsExported)
		}
		for _, p := range part.pairs {
			if p.key <= last {
				return fmt.Errorf("the key %.100q is repeated or out of order, and %w", p.key, errNotAsExported)
			}
			last = p.key
		}
		if err := visit(part); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// partReader splits a file between its keys.
type partReader struct {
	in     *bufio.Reader
	format string
	form   form
	lines  int // that were read
	ended  bool
}

// next returns a part, and what to add to its line numbers to get those of the file.
func (r *partReader) next() (text string, linesBefore int, _ error) {
	var part strings.Builder
	f := r.form
	if r.lines > 0 {
		part.WriteString(strings.TrimSuffix(f.head, "\t")) // the next line has that tab
		linesBefore = r.lines - strings.Count(f.head, "\n")
	}
	for quotes := 0; part.Len() < partBytes || !r.endsKey(part.String(), quotes); {
		piece, err := r.in.ReadSlice('\n')
		part.Grow(len(piece)) // doubles, where Write would copy a long value many times
		part.Write(piece)
		quotes += bytes.Count(piece, []byte(`"`))
		switch {
		case part.Len() > maxPartBytes:
			return "", 0, fmt.Errorf("a row after line %d has no end, or is longer than any key and value", linesBefore)
		case err == nil:
			r.lines++
		case errors.Is(err, io.EOF):
			r.ended = true
			return strings.TrimPrefix(part.String(), "\ufeff"), linesBefore, nil
		case !errors.Is(err, bufio.ErrBufferFull):
			return "", 0, fmt.Errorf("it cannot be read to its end: %w", err)
		}
	}
	text = strings.TrimPrefix(part.String(), "\ufeff")
	if f.tail != "" {
		text = strings.TrimSuffix(text, ",\n") + f.tail
	}
	return text, linesBefore, nil
}

// endsKey reports whether a part with so many quotes ends with a whole key, and another follows.
func (r *partReader) endsKey(part string, quotes int) bool {
	follows := func(text string) bool {
		next, _ := r.in.Peek(len(text)) // the next read meets the error again
		return string(next) == text
	}
	switch r.format {
	case formatConsul:
		return strings.HasSuffix(part, "\n\t},\n") && follows("\t{")
	case formatMap:
		return strings.HasSuffix(part, ",\n") && follows("\t\"")
	case formatLines:
		return strings.HasSuffix(part, "\n") && follows("{")
	}
	return strings.HasSuffix(part, "\n") && quotes%2 == 0 // a table may have no rows
}

package logging

import (
	"io"
	"os"
	"slices"
)

// Lines is a writer of whole lines that never continues a torn one. A full disk or a crash can end
// a file within a line, and a reader would lose the next line too. Only one goroutine at a time
// may write.
type Lines struct {
	to      io.Writer
	checked bool // the end of the file was looked at
	torn    bool
}

// NewLines returns a writer for w. If w is a regular file, the first Write looks at its last byte.
func NewLines(w io.Writer) *Lines { return &Lines{to: w} }

// Write implements io.Writer.
func (l *Lines) Write(line []byte) (int, error) {
	if file, ok := l.to.(*os.File); ok && !l.checked {
		l.torn, l.checked = endsWithinLine(file), true
	}
	text := line
	if l.torn {
		text = slices.Concat([]byte{'\n'}, line)
	}
	n, err := l.to.Write(text)
	if n > 0 {
		l.torn = err != nil && text[n-1] != '\n'
	}
	return max(n-(len(text)-len(line)), 0), err
}

// Reopened replaces the file. If the new one cannot be read, it is taken to end as the old one did.
func (l *Lines) Reopened(file *os.File) {
	l.to, l.checked = file, true
	if last, known := lastByte(file); known {
		l.torn = last != '\n'
	}
}

func endsWithinLine(file *os.File) bool {
	last, known := lastByte(file)
	return known && last != '\n'
}

// lastByte takes an empty file for one that ends a line. A log is open only for writing, so
// lastByte opens it again. That works for stderr on Linux.
func lastByte(file *os.File) (last byte, known bool) {
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0, false
	}
	if info.Size() == 0 {
		return '\n', true
	}
	again, err := os.Open(file.Name())
	if err != nil {
		return 0, false
	}
	defer func() { _ = again.Close() }() // it was only read
	var b [1]byte
	_, err = again.ReadAt(b[:], info.Size()-1)
	return b[0], err == nil
}

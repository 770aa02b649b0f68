package admin

import (
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"unicode/utf8"
)

// terminalColumns is the width into which tables fit.
const terminalColumns = 80

// clusterTable is a table of nodes. Their problems follow below it, because a last column for them
// would be too wide.
type clusterTable struct {
	addresses int // how many columns at the end hold addresses, or other long names
	rows      [][]string
}

func table(addresses int, head ...any) *clusterTable {
	t := &clusterTable{addresses: addresses}
	t.row(head...)
	return t
}

func (t *clusterTable) row(cells ...any) {
	row := make([]string, len(cells))
	for i, cell := range cells {
		row[i] = fmt.Sprint(cell)
	}
	t.rows = append(t.rows, row)
}

// dropLastAddress removes the last column.
func (t *clusterTable) dropLastAddress() {
	t.addresses--
	for i, row := range t.rows {
		t.rows[i] = row[:len(row)-1]
	}
}

// print writes the table and the notes. If the table is too wide, each column of addresses becomes
// a table of its own.
func (t *clusterTable) print(w io.Writer, notes []string) error {
	columns := len(t.rows[0])
	text := t.layOut(1, columns, 2)
	if tooWide(text) {
		figures := columns - t.addresses
		text = t.layOut(1, figures, 2)
		if tooWide(text) {
			text = t.layOut(1, figures, 1)
		}
		for i := figures; i < columns; i++ {
			text += "\n" + t.layOut(i, i+1, 2)
		}
	}
	if len(notes) > 0 {
		text += "\n" + strings.Join(notes, "")
	}
	_, err := io.WriteString(w, text)
	return err
}

// layOut returns the nodes' names beside the columns from … to-1, with gap spaces between columns.
func (t *clusterTable) layOut(from, to, gap int) string {
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, gap, ' ', 0)
	for _, row := range t.rows {
		fmt.Fprintln(w, row[0]+"\t"+strings.Join(row[from:to], "\t"))
	}
	_ = w.Flush() // a Builder takes everything
	return b.String()
}

func tooWide(text string) bool {
	for line := range strings.Lines(text) {
		if utf8.RuneCountInString(line) > terminalColumns+1 { // the newline takes no column
			return true
		}
	}
	return false
}

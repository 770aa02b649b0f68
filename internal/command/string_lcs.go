package command

import (
	"errors"
	"slices"
)

var lcsRows = []*Spec{
	row("lcs", -3, Read, read, twoKeys(reads, reads), "string", "7.0.0", "key key [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]", "Find the longest text that two values have in common.", runLCS, Computes, differs("The product of the two lengths is limited to about 16 million.")),
}

// maxLCSCells limits the product of the lengths of the two values, and so the memory and time of
// LCS. Two values of 4 KiB take about 50 ms.
const maxLCSCells = 16 << 20

// rowBytes is what the table of LCS takes for each byte of the second value.
const rowBytes = 8

// lcsOptions are the arguments of LCS after the keys.
type lcsOptions struct {
	length, index, matchLen bool
	minMatchLen             int64
}

func parseLCSOptions(args [][]byte) (o lcsOptions) {
	for i := 0; i < len(args); i++ {
		switch {
		case IsWord(args[i], "LEN"):
			o.length = true
		case IsWord(args[i], "IDX"):
			o.index = true
		case IsWord(args[i], "WITHMATCHLEN"):
			o.matchLen = true
		case IsWord(args[i], "MINMATCHLEN") && i+1 < len(args):
			i++
			o.minMatchLen = integer(args[i])
		default:
			panic(errSyntax)
		}
	}
	if o.length && o.index {
		panic(Err("ERR If you want both the length and indexes, please just use IDX."))
	}
	return o
}

// runLCS returns the longest common subsequence of two values.
func runLCS(tx Tx, args [][]byte) Reply {
	if holdSnapshot(tx); anyCollection(tx, args[1:3]) {
		return Err("ERR The specified keys must contain string values")
	}
	o := parseLCSOptions(args[3:])
	values, err := tx.GetAll(args[1:3], maxLCSCells)
	if !errors.Is(err, ErrTooMuch) {
		must(err)
	}
	if err != nil || int64(len(values[0])+1)*int64(len(values[1])+1) > maxLCSCells {
		return Err("ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len")
	}
	spendSteps(tx, len(values[0])*len(values[1])/256)
	needMemory(claimOf(tx).Take(rowBytes * len(values[1])))
	text, matches := commonSubsequence(values[0], values[1])
	switch {
	case o.length:
		return Int(int64(len(text)))
	case !o.index:
		return Bulk(text)
	}
	var found []Reply
	for _, m := range matches {
		if int64(m.n) < o.minMatchLen {
			continue
		}
		match := []Reply{m.in(m.a), m.in(m.b)}
		if o.matchLen {
			match = append(match, Int(int64(m.n)))
		}
		found = append(found, Array(match...))
	}
	return Map(BulkString("matches"), Array(found...), BulkString("len"), Int(int64(len(text))))
}

// match is a part that both values have: its position in the first value, its position in the
// second value, and its length.
type match struct{ a, b, n int }

func (m match) in(start int) Reply { return Array(Int(int64(start)), Int(int64(start+m.n-1))) }

// commonSubsequence returns the longest common subsequence of a and b, and the positions of its
// contiguous parts, the last one first.
func commonSubsequence(a, b []byte) (text []byte, matches []match) {
	// Row i of the table has, in column j, the length of the longest common subsequence of a[:i]
	// and b[:j]. Only two rows are kept, and for each cell one bit: whether the length was copied
	// from the cell above.
	width := len(b) + 1
	up := make([]uint64, ((len(a)+1)*width+63)/64)
	above, row := make([]uint32, width), make([]uint32, width)
	for i := range a {
		for j := range b {
			switch {
			case a[i] == b[j]:
				row[j+1] = above[j] + 1
			case above[j+1] > row[j]:
				row[j+1] = above[j+1]
				cell := (i+1)*width + j + 1
				up[cell/64] |= 1 << (cell % 64)
			default:
				row[j+1] = row[j]
			}
		}
		above, row = row, above
	}
	for i, j := len(a), len(b); i > 0 && j > 0; {
		cell := i*width + j
		switch {
		case a[i-1] == b[j-1]:
			i, j = i-1, j-1
			text = append(text, a[i])
			if n := len(matches); n > 0 && matches[n-1].a == i+1 && matches[n-1].b == j+1 {
				matches[n-1] = match{i, j, matches[n-1].n + 1}
			} else {
				matches = append(matches, match{i, j, 1})
			}
		case up[cell/64]>>(cell%64)&1 != 0:
			i--
		default:
			j--
		}
	}
	slices.Reverse(text)
	return text, matches
}

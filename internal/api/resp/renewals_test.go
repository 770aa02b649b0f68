package resp

import (
	"slices"
	"strings"
	"testing"
)

func TestRenewalsAreFoundHoweverTheInputIsCut(t *testing.T) {
	first, second := strings.Repeat("a", leaseIDBytes), strings.Repeat("b", leaseIDBytes)
	input := []byte("*2\r\n$4\r\nINCR\r\n$1\r\n*\r\n" + string(renewalHead) + first + "\r\n*3\r\n$5\r\nLEASE\r\n$6\r\nREVOKE\r\n$36\r\n" + first +
		"\r\n" + strings.ToLower(string(renewalHead)) + second + "\r\n")
	for size := 1; size <= len(input); size++ {
		var f renewalFinder
		var found []string
		for piece := range slices.Chunk(input, size) {
			f.search(piece, func(id []byte) { found = append(found, string(id)) })
		}
		if !slices.Equal(found, []string{first, second}) {
			t.Fatalf("in pieces of %d bytes: %q", size, found)
		}
	}
}

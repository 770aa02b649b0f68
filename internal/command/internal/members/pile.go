package members

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"iter"
	"slices"
)

// Pile sorts many pairs of short strings, each with a number. It copies them into a few large
// blocks. So a pair takes 18 bytes more than its strings, and the garbage collector has nothing to
// follow. The zero value is empty.
type Pile struct {
	blocks [][]byte
	refs   []ref
}

// ref says where a pair is: two strings, each after its length.
type ref struct {
	order     uint64
	block, at uint32
}

const blockBytes = 64 << 10

// Len counts the pairs.
func (p *Pile) Len() int { return len(p.refs) }

// Add copies a pair.
func (p *Pile) Add(order uint64, a, b []byte) {
	size := len(a) + len(b) + 2*binary.MaxVarintLen32
	if len(p.blocks) == 0 {
		p.blocks = [][]byte{nil} // grows as needed, because most piles are small
	} else if len(p.blocks[len(p.blocks)-1])+size > blockBytes {
		p.blocks = append(p.blocks, make([]byte, 0, max(size, blockBytes)))
	}
	last := len(p.blocks) - 1
	block := p.blocks[last]
	if len(p.refs) == cap(p.refs) { // append would copy a large slice five times as often
		p.refs = slices.Grow(p.refs, len(p.refs))
	}
	p.refs = append(p.refs, ref{order, uint32(last), uint32(len(block))})
	block = append(binary.AppendUvarint(block, uint64(len(a))), a...)
	p.blocks[last] = append(binary.AppendUvarint(block, uint64(len(b))), b...)
}

// Sort orders the pairs by their numbers, then by their first strings, and then by the second.
func (p *Pile) Sort() {
	slices.SortFunc(p.refs, func(x, y ref) int {
		if x.order != y.order {
			return cmp.Compare(x.order, y.order)
		}
		xa, xb := p.pair(x)
		ya, yb := p.pair(y)
		if c := bytes.Compare(xa, ya); c != 0 {
			return c
		}
		return bytes.Compare(xb, yb)
	})
}

// At returns the strings of a pair. Nobody may modify them.
func (p *Pile) At(i int) (a, b []byte) { return p.pair(p.refs[i]) }

func (p *Pile) pair(r ref) (a, b []byte) {
	a, rest := cutString(p.blocks[r.block][r.at:])
	b, _ = cutString(rest)
	return a, b
}

func cutString(b []byte) (s, rest []byte) {
	length, n := uint64(b[0]), 1
	if length >= 0x80 {
		length, n = binary.Uvarint(b)
	}
	end := n + int(length)
	return b[n:end:end], b[end:]
}

// byName yields the pairs of a pile whose numbers are the hashes of the first strings. It yields
// each name once, as a key after a prefix. That key is valid until the next one.
func (p *Pile) byName(prefix string) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		p.Sort()
		key := []byte(prefix)
		for i, r := range p.refs {
			name, value := p.pair(r)
			if i > 0 && r.order == p.refs[i-1].order && bytes.Equal(name, key[len(prefix)+hashBytes:]) {
				continue
			}
			if key = append(appendHash(key[:len(prefix)], r.order), name...); !yield(key, value) {
				return
			}
		}
	}
}

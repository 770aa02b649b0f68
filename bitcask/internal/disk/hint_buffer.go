package disk

import "slices"

// HintSize computes the size of a merged segment's hint from the lengths of its keys, in their
// order. The zero value is ready.
type HintSize struct{ full, block int64 }

// Add counts one key.
func (h *HintSize) Add(keyLen int) {
	if h.block += int64(hintKeyBytes + keyLen); h.block >= hintBlockBytes {
		h.full, h.block = h.full+hintBlockHeader+h.block, 0
	}
}

// Bytes returns the size of the file.
func (h *HintSize) Bytes() int64 {
	if h.block == 0 {
		return hintHeaderBytes + h.full
	}
	return hintHeaderBytes + h.full + hintBlockHeader + h.block
}

// HintBuffer makes the hints of merged segments in memory, one after the other. They have the bytes
// that a HintWriter would write.
type HintBuffer struct {
	header     hintHeader
	file, keys []byte
}

// Reset begins the hint of a segment, with room for size bytes.
func (b *HintBuffer) Reset(uid UID, size int64) {
	b.header = hintHeader{uid: uid}
	b.file = slices.Grow(b.file[:0], int(size))[:hintHeaderBytes]
}

// AddKey adds one record.
func (b *HintBuffer) AddKey(k *Change) {
	b.header.Keys++
	if b.keys = appendHintKey(b.keys, k); len(b.keys) >= hintBlockBytes {
		b.flush()
	}
}

func (b *HintBuffer) flush() {
	if len(b.keys) > 0 {
		b.file, b.keys = appendHintBlock(b.file, hintBlockKeys, b.keys), b.keys[:0]
	}
}

// Finish returns the hint, which is valid until Reset.
func (b *HintBuffer) Finish(segmentSize int64) []byte {
	b.flush()
	b.header.segmentSize, b.header.fileSize = segmentSize, int64(len(b.file))
	copy(b.file, b.header.encode())
	return b.file
}

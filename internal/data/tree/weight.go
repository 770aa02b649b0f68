package tree

// usualChildren is about how many children an inner node has.
const usualChildren = 20

// TrashNodes estimates how many nodes a record of trash reaches, without reading any of them.
func TrashNodes(record []byte) (nodes int) {
	n, ok := decodeNode(record)
	if !ok {
		return 0
	}
	for _, c := range n.children {
		leaves := 1
		for level := n.level; level > 1 && leaves < c.count; level-- {
			leaves *= usualChildren
		}
		nodes += min(leaves, c.count)
	}
	return nodes
}

// A tree of up to exactItems is measured. A larger one is estimated from sampledLeaves.
const (
	exactItems    = 16
	sampledLeaves = 6
)

// ItemBytes estimates the space that all items take. It reads a few leaves, and no long one.
func (t *Tree) ItemBytes() int64 {
	items := int64(t.count)
	samples, sum := items, int64(0)
	if items > exactItems {
		samples = sampledLeaves
	}
	for i := range samples {
		leaf := t.RefAt(int((2*i + 1) * items / (2 * samples))).leaf
		sum += int64(leaf.size) * items / int64(leaf.numItems())
	}
	return sum / max(samples, 1)
}

// Measure passes the lengths of each record of a saved tree to note, except those of the head. It
// reads the inner nodes but no leaf, and keeps none of them. The store must be Partial.
func (t *Tree) Measure(note func(keyLen, valueLen int)) {
	store, ok := t.store.(Partial)
	if !ok {
		panic("BUG: the store cannot tell the size of a record")
	}
	t.measure(t.root, store, note)
}

func (t *Tree) measure(n *node, store Partial, note func(keyLen, valueLen int)) {
	if disk := t.coldDisk(); disk != nil && n.level > 1 {
		for i := range n.numChildren() {
			disk.Fetch(t.keyOf(new(n.entry(i))))
		}
	}
	for i := range n.numChildren() {
		c := n.entry(i)
		key := t.keyOf(&c)
		note(len(key), store.Size(key))
		if n.level == 1 {
			continue
		}
		below := t.peek(n, i, asWhole, nil)
		t.measure(below, store, note)
		if c.node == nil {
			recycle(below)
		}
	}
}

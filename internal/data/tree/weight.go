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

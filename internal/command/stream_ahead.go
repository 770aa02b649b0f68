package command

import "github.com/raftcask/raftcask/internal/data/tree"

// readAhead follows the delivery of new entries to a group.
func (g *group) readAhead(delivered int) {
	items := g.stream.items
	if !g.last.less(g.stream.last) || (*nodes)(items).ColdDisk() == nil {
		return
	}
	items.ReadAhead(tree.Taking{Count: delivered}, func() int {
		return g.stream.rank(g.last.under([]byte(entriesPrefix)))
	})
}

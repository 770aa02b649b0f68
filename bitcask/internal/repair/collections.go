package repair

import (
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// Collections checks the live records of collections. The zero value is ready for use.
type Collections struct {
	audit    tree.Audit
	problems []string
}

// Add notes a record. It never fails.
func (c *Collections) Add(r *disk.Record) error {
	if err := c.audit.Add(r.Key, r.Value, r.Flags.Kind()); err != nil {
		c.problems = append(c.problems, err.Error())
	}
	return nil
}

// Problems returns the first hundred problems, and then a line with the number of the others.
func (c *Collections) Problems() []string {
	const most = 100
	problems := c.problems
	for _, err := range c.audit.Problems() {
		problems = append(problems, err.Error())
	}
	slices.Sort(problems) // those that name a key come first
	if len(problems) > most {
		problems = append(problems[:most], fmt.Sprintf("and %d more problems with collections", len(problems)-most))
	}
	return problems
}

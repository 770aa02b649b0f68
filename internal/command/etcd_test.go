package command_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// walkCounter is a data set that counts the keys that walks pass.
type walkCounter struct {
	*commandtest.Memory
	keys int
}

func (c *walkCounter) Walk(prefix, from []byte, visit func([]byte, command.Meta) command.Step) (uint64, [][]byte, error) {
	return c.Memory.Walk(prefix, from, func(key []byte, meta command.Meta) command.Step {
		c.keys++
		return visit(key, meta)
	})
}

func TestPagesOfEtcdKeysTakeLinearTime(t *testing.T) {
	const keys = 1000
	c := &walkCounter{Memory: commandtest.New()}
	var want, got []string
	for i := range keys {
		want = append(want, fmt.Sprintf("/k%04d", i))
		var put []string
		for _, arg := range command.EtcdArgs(&mvcc.Request{Verb: mvcc.Put, Key: []byte(want[i])}) {
			put = append(put, string(arg))
		}
		callOf(put...).Run(c, nil)
	}
	c.keys = 0
	for page := []string{""}; len(page) > 0; got = append(got, page...) {
		page = membersOf(callOf("ETCD", "KEYS", "/", "AFTER", page[len(page)-1], "COUNT", "30").Run(c, nil))
	}
	if !slices.Equal(got, want) || c.keys > 4*keys {
		t.Errorf("the pages have %d of %d keys, and have passed %d", len(got), keys, c.keys)
	}
}

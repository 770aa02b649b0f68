package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/command"
)

func TestShortCommandCannotStopAllWritesForHours(t *testing.T) {
	c, large := newObserved(t), strings.Repeat("x", 4<<20)
	c.do(append([]string{"RPUSH", "l"}, slices.Repeat([]string{"a"}, 1000)...)...)
	c.do("SET", "w_a", "1\x00"+large) // the number 1, as in Redis
	c.do("HSET", "h_a", "other", large)
	c.do("SADD", "s", large)
	for _, args := range [][]string{
		{"SORT", "l", "BY", "w_*", "STORE", "l"},
		{"SORT", "l", "GET", "h_*->missing", "ALPHA", "STORE", "l"},
		{"SORT", "l", "BY", "nosort", "GET", large, "STORE", "l"},
		append([]string{"SINTERSTORE", "l"}, slices.Repeat([]string{"s"}, 1000)...),
	} {
		if reply := c.do(args...); !strings.Contains(reply.Text(), "would hold up other writes") || c.events != nil {
			t.Errorf("%.20q: %.80q, events %q", args[:4], reply.Text(), c.events)
		}
	}

	spec, _ := command.Find([]byte("SORT_RO"))
	read := command.Call{Spec: spec, Args: [][]byte{[]byte("SORT_RO"), []byte("l"), []byte("BY"), []byte("w_*")}}
	if reply := read.Run(c, nil); reply.Len() != 1000 {
		t.Errorf("a read holds up no write, but got %.80q", reply.Text())
	}
	transaction := command.TransactionCall(nil, []command.Call{read})
	c.reads = 0
	if transaction.Run(c, nil); c.reads > 500 {
		t.Errorf("a transaction has read %d values", c.reads)
	}
}

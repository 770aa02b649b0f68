package client

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The node answers in order, so whatever is behind the script on its connection has no answer.
func TestLongCommandDoesNotCostItsClientALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		var script string // its slot
		nodes[0].answer(func(args []string) string {
			switch line := strings.Join(args, " "); {
			case strings.Contains(line, "EVAL"):
				script = args[1]
				return hang
			case args[0] == "ONCE" && len(args) == 3 && args[1] == script:
				return late(2500*time.Millisecond, "*1\r\n:7\r\n")
			case args[0] == "ONCE" && len(args) == 3:
				return "$-1\r\n"
			case strings.Contains(line, "LEASE"):
				return bulk("id")
			}
			return serve
		})
		c := newClient(t, nodes)
		c.receipts.offered.Store(true)
		lease, err := c.Lease(t.Context(), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond) // the first renewal gets behind the script
		if got, err := c.Do(t.Context(), "EVAL", "long", 0); got != int64(7) {
			t.Errorf("the script got %v, %v", got, err)
		}
		if lease.Context().Err() != nil {
			t.Error("the lease is lost")
		}
		_ = lease.Revoke(t.Context()) // ends its goroutine
	})
}

func TestReadThatTakesLongerThanOneTryGetsItsAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		slow := late(5*time.Second, ":7\r\n")
		nodes[0].replies("EVAL_RO", slow, slow, slow, slow)
		if got, err := newClient(t, nodes).Do(t.Context(), "EVAL_RO", "long", 0); got != int64(7) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

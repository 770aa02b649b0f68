package client

import (
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/internal/demo"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// add reads a number and writes its successor.
func add(s *Snapshot, b *Batch) error {
	text, err := s.Get("n")
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	n, _ := strconv.Atoi(string(text)) // 0 at first
	b.Set("n", []byte(strconv.Itoa(n+1)))
	return nil
}

func TestTransactionsLoseNoUpdate(t *testing.T) {
	checkLeaks(t)
	c, err := New(Options{Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var callers sync.WaitGroup
	for range 8 {
		callers.Go(func() {
			for range 25 {
				if _, err := c.Transact(t.Context(), add); err != nil {
					t.Errorf("a transaction: %v", err)
				}
			}
		})
	}
	callers.Wait()
	if n, err := c.Get(t.Context(), "n"); string(n) != "200" || err != nil {
		t.Errorf("200 transactions counted to %s, %v", n, err)
	}
}

// exec makes a node accept transactions of one SET, and answer EXEC with these replies, one after
// another.
func (f *fakeNode) exec(replies ...string) {
	f.answer(func(args []string) string {
		switch args[0] {
		case "WATCH", "UNWATCH", "MULTI":
			return "+OK\r\n"
		case "SET":
			return "+QUEUED\r\n"
		case "EXEC":
			reply := replies[0]
			replies = replies[1:]
			return reply
		}
		return serve
	})
}

func TestTransactionIsRepeatedUntilItIsApplied(t *testing.T) {
	f := newFake(t)
	f.exec("_\r\n", tryAgain, "-EXECABORT Transaction discarded, "+noLeader[1:], leave, "*1\r\n+OK\r\n")
	runs := 0
	results, err := newClient(t, []*fakeNode{f}).Transact(t.Context(), func(s *Snapshot, b *Batch) error {
		runs++
		return add(s, b)
	})
	if err != nil || len(results) != 1 || results[0].OK() != nil || runs != 5 {
		t.Errorf("after %d runs: %v, %v", runs, results, err)
	}
}

func TestTransactionIsAppliedByASlowNode(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.answer(func(args []string) string {
			switch args[0] {
			case "WATCH", "MULTI":
				return late(2*suspicion, "+OK\r\n")
			case "SET":
				return "+QUEUED\r\n"
			case "EXEC":
				return "*1\r\n+OK\r\n"
			}
			return serve
		})
		if _, err := newClient(t, []*fakeNode{f}).Transact(t.Context(), add); err != nil {
			t.Error(err)
		}
	})
}

func TestTransactionWithUnknownOutcomeIsSentOnce(t *testing.T) {
	for name, reply := range map[string]string{"answered UNKNOWN": notKnown, "cut": cut} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.exec(reply, "*1\r\n+OK\r\n")
			_, err := newClient(t, []*fakeNode{f}).Transact(t.Context(), add)
			if !errors.Is(err, ErrOutcomeUnknown) || f.count("EXEC") != 1 {
				t.Errorf("sent %d times: %v", f.count("EXEC"), err)
			}
		})
	}
}

func TestTransactionThatFailsAppliesNothing(t *testing.T) {
	f := newFake(t)
	// An error of fn counts only after an EXEC that succeeds: such an EXEC proves that fn has read
	// values that existed together. Here the third EXEC succeeds.
	f.exec("_\r\n", notKnown, "*0\r\n", "-EXECABORT Transaction discarded because of previous errors.\r\n")
	c := newClient(t, []*fakeNode{f})
	failure, runs := errors.New("no money"), 0
	if _, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
		runs++
		return errors.Join(add(s, b), failure)
	}); !errors.Is(err, failure) || errors.Is(err, ErrNotApplied) || runs != 3 {
		t.Errorf("after %d runs the error of fn became %v", runs, err)
	}
	if n := f.count("SET"); n > 0 {
		t.Errorf("%d commands were sent", n)
	}
	var refused *ServerError
	if _, err := c.Transact(t.Context(), add); !errors.As(err, &refused) || refused.Code() != "EXECABORT" {
		t.Errorf("a transaction that is refused: %v", err)
	}

	// After a refused MULTI, the node would execute the commands that follow.
	f.replies("MULTI", "-NOPERM User app has no permissions to run the 'multi' command\r\n")
	if _, err := c.Transact(t.Context(), func(_ *Snapshot, b *Batch) error {
		b.Do("INCR", "n")
		return nil
	}); !errors.As(err, &refused) || refused.Code() != "NOPERM" {
		t.Errorf("without the right to use MULTI: %v", err)
	}
	if n := f.count("INCR"); n > 0 {
		t.Errorf("%d commands were sent without MULTI", n)
	}
}

// If EXEC is refused, the transaction stays open. The node would queue the next commands on the
// connection, and its answers would look like success.
func TestRefusedExecLeavesNoOpenTransaction(t *testing.T) {
	f := newFake(t)
	f.exec("-NOPERM User app has no permissions to run the 'exec' command\r\n")
	c := newClient(t, []*fakeNode{f})
	var refused *ServerError
	if _, err := c.Transact(t.Context(), add); !errors.As(err, &refused) || refused.Code() != "NOPERM" {
		t.Errorf("got %v", err)
	}
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	if n := len(c.nodes.nodes[f.addr].idle); n > 0 {
		t.Errorf("%d connections are used again", n)
	}
}

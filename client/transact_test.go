package client

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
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

func demoClient(t *testing.T) *Client {
	c, err := New(Options{Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestTransactionsLoseNoUpdate(t *testing.T) {
	checkLeaks(t)
	c := demoClient(t)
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

// exec makes a node accept transactions of one SET, and answer their commits with these replies,
// one after another. Previews find no key.
func (f *fakeNode) exec(replies ...string) {
	previews := false
	f.answer(func(args []string) string {
		switch args[0] {
		case "MULTI":
			previews = args[1] == "PREVIEW"
			return "+OK\r\n"
		case "UNWATCH":
			return "+OK\r\n"
		case "GET", "SET":
			return "+QUEUED\r\n"
		case "EXEC":
			if previews {
				return "*1\r\n_\r\n"
			}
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
			case "MULTI":
				return late(2*suspicion, "+OK\r\n")
			case "GET", "SET":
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

func TestReadAfterASlowOwnWriteIsAnswered(t *testing.T) {
	for _, slow := range []struct {
		write    string
		takes    time.Duration
		wantRuns int
	}{{"EVAL", 2 * time.Second, 1}, {"EVAL", 4 * time.Second, 2}, {"SET", 4 * time.Second, 6}} {
		vtime.Test(t, func(t *testing.T) {
			f, queued, runs := newBubble(t, 1)[0], 0, 0
			f.answer(func(args []string) string {
				switch args[0] {
				case "MULTI":
					queued = 0
					return "+OK\r\n"
				case "GET", slow.write:
					queued++
					return "+QUEUED\r\n"
				case "EXEC":
					return late(slow.takes, fmt.Sprintf("*%d\r\n%s", queued, strings.Repeat(bulk("v"), queued)))
				}
				return serve
			})
			c := newClient(t, []*fakeNode{f}, func(o *Options) { o.Timeout, o.AttemptTimeout = time.Minute, 3*time.Second })
			_, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
				runs++
				b.Do(slow.write, "k", "0")
				_, err := s.Get("k")
				return err
			})
			if err != nil || runs != slow.wantRuns {
				t.Errorf("%s of %v: %v after %d runs", slow.write, slow.takes, err, runs)
			}
		})
	}
}

func TestTransactionWithUnknownOutcomeIsSentOnce(t *testing.T) {
	for name, reply := range map[string]string{"answered UNKNOWN": notKnown, "cut": cut} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			f.exec(reply, "*1\r\n+OK\r\n")
			_, err := newClient(t, []*fakeNode{f}).Transact(t.Context(), add)
			if !errors.Is(err, ErrOutcomeUnknown) || f.count("SET") != 1 {
				t.Errorf("sent %d times: %v", f.count("SET"), err)
			}
		})
	}
}

func TestTransactionThatFailsAppliesNothing(t *testing.T) {
	f := newFake(t)
	f.exec("-EXECABORT Transaction discarded because of previous errors.\r\n")
	c := newClient(t, []*fakeNode{f})
	failure, runs := errors.New("no money"), 0
	if _, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
		runs++
		return errors.Join(add(s, b), failure)
	}); !errors.Is(err, failure) || errors.Is(err, ErrNotApplied) || runs != 1 {
		t.Errorf("after %d runs the error of fn became %v", runs, err)
	}
	if n := f.count("SET"); n > 0 {
		t.Errorf("%d commands were sent", n)
	}
	var refused *ServerError
	if _, err := c.Transact(t.Context(), add); !errors.As(err, &refused) || refused.Code() != "EXECABORT" {
		t.Errorf("a transaction that is refused: %v", err)
	}
}

// After a refused MULTI, an old node would execute the commands that follow.
func TestOldNodeGetsNoWriteOfATransaction(t *testing.T) {
	for reply, want := range map[string]string{
		"-NOPERM User app has no permissions to run the 'multi' command\r\n": "NOPERM",
		"-ERR wrong number of arguments for 'multi' command\r\n":             "upgrade the cluster first",
	} {
		f, c := newPair(t)
		f.answer(func(args []string) string {
			if args[0] == "MULTI" {
				return reply
			}
			return serve
		})
		_, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
			_, before := s.Get("n")
			b.Incr("n")
			_, after := s.Get("n")
			if !strings.Contains(fmt.Sprint(before), want) || !strings.Contains(fmt.Sprint(after), want) {
				t.Errorf("the reads got %v, and %v", before, after)
			}
			return nil
		})
		if n := f.count("INCR"); n > 0 || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%d commands were sent without MULTI: %v", n, err)
		}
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

package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// stopAfter is when eachStop stops a call.
const stopAfter = 200 * time.Millisecond

// eachStop runs a test for each way to stop a call. The node answers commands inside ONCE with
// reply, and settles tickets with receipt.
func eachStop(t *testing.T, reply, receipt string, test func(context.Context, *testing.T, *Client)) {
	t.Helper()
	for _, stop := range []string{"cancel", "deadline", "Timeout", "Close"} {
		t.Run(stop, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				nodes := newBubble(t, 1)
				nodes[0].answer(func(args []string) string {
					switch {
					case args[0] == "MULTI", args[0] == "LPOP":
						return "+OK\r\n"
					case args[0] != "ONCE":
						return serve
					case len(args) == 3:
						return receipt
					}
					return reply
				})
				c := newClient(t, nodes)
				c.receipts.offered.Store(true)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				switch stop {
				case "cancel":
					time.AfterFunc(stopAfter, cancel)
				case "deadline":
					ctx, cancel = context.WithTimeout(ctx, stopAfter)
					defer cancel()
				case "Timeout":
					c.opts.Timeout = stopAfter
				case "Close":
					time.AfterFunc(stopAfter, func() { _ = c.Close() })
				}
				test(ctx, t, c)
				time.Sleep(time.Minute) // for the node's late replies
			})
		})
	}
}

func TestStoppedPopReturnsItsJob(t *testing.T) {
	job := "*1\r\n" + bulk("job")
	pops := map[string]func(context.Context, *Client) (any, error){
		"batch": func(ctx context.Context, c *Client) (any, error) {
			var b Batch
			b.Do("spop", "q", 2)
			return c.Run(ctx, &b)
		},
		"transaction": func(ctx context.Context, c *Client) (any, error) {
			return c.Transact(ctx, func(_ *Snapshot, b *Batch) error {
				b.Do("LPOP", "q")
				return nil
			})
		},
	}
	for name := range strings.FieldsSeq("LPOP RPOP LMPOP SPOP ZPOPMIN ZPOPMAX ZMPOP BLPOP BRPOP BLMPOP BZPOPMIN BZPOPMAX BZMPOP BLMOVE") {
		pops[name] = func(ctx context.Context, c *Client) (any, error) { return c.Do(ctx, name, "q", 2) }
	}
	for fault, node := range map[string]struct{ reply, receipt string }{
		"late reply":        {late(250*time.Millisecond, job), hang},
		"lost reply":        {hang, "*1\r\n" + job},
		"broken connection": {cut, late(250*time.Millisecond, "*1\r\n"+job)},
		"long reply":        {late(2*time.Second, job), "*1\r\n-ERR executed, but the reply was too long\r\n"},
	} {
		for name, pop := range pops {
			t.Run(fault+"/"+name, func(t *testing.T) {
				eachStop(t, node.reply, node.receipt, func(ctx context.Context, t *testing.T, c *Client) {
					got, err := pop(ctx, c)
					if err != nil || !strings.Contains(fmt.Sprint(got), "job") {
						t.Errorf("the job is lost: %v, %v", got, err)
					}
				})
			})
		}
	}
}

func TestIdlePopStopsQuickly(t *testing.T) {
	eachStop(t, hang, "_\r\n", func(ctx context.Context, t *testing.T, c *Client) {
		began := time.Now()
		_, err := c.Do(ctx, "BLPOP", "q", 0)
		if took := time.Since(began); !errors.Is(err, ErrNotApplied) || took > 2*stopAfter {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

func TestPopStopsInTimeAtAFrozenCluster(t *testing.T) {
	eachStop(t, hang, hang, func(ctx context.Context, t *testing.T, c *Client) {
		began := time.Now()
		_, err := c.LPop(ctx, "q")
		limit := 4 * time.Second
		if c.pops.closing.Err() != nil {
			limit = 3 * time.Second
		}
		if took := time.Since(began); !errors.Is(err, ErrOutcomeUnknown) || took > stopAfter+limit {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

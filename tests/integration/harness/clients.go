package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
)

// OpTimeout is how long a client waits for one operation: longer than an election.
const OpTimeout = 5 * time.Second

// Outcome is what a client was told of its write.
type Outcome uint8

// Outcomes of a write.
const (
	Unknown Outcome = iota
	Acknowledged
	NotApplied
)

// SDK is the Go SDK: it finds the leader, follows it, and repeats writes that were not applied.
type SDK struct{ *client.Client }

// OpenSDK returns a client that is closed at the end of the test.
func OpenSDK(t testing.TB, addrs []string) SDK {
	t.Helper()
	return Access{}.OpenSDK(t, addrs)
}

// OpenSDK is the function OpenSDK with TLS and a login.
func (a Access) OpenSDK(t testing.TB, addrs []string) SDK {
	t.Helper()
	c, err := client.New(client.Options{Addrs: addrs, TLS: a.TLS, Username: a.User, Password: a.Password})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close the client: %v", err)
		}
	})
	return SDK{c}
}

// Write sets a key.
func (s SDK) Write(ctx context.Context, key, value string) Outcome {
	switch err := s.Set(ctx, key, []byte(value)); {
	case err == nil:
		return Acknowledged
	case errors.Is(err, client.ErrNotApplied):
		return NotApplied
	default:
		return Unknown
	}
}

// MustWrite writes the given number of keys, one after the other, and fails the test unless each
// write is acknowledged.
func (c *Cluster) MustWrite(prefix string, count int, nodes ...*Node) {
	c.T.Helper()
	sdk := c.Checklist.Operator().OpenSDK(c.T, Addrs(nodes...))
	for i := range count {
		if err := sdk.Set(c.T.Context(), fmt.Sprint(prefix, i), []byte("v")); err != nil {
			c.T.Fatalf("write %d of %s: %v", i, prefix, err)
		}
	}
}

// MustHave reads what MustWrite has written, through each node.
func (c *Cluster) MustHave(prefix string, count int, nodes ...*Node) {
	c.T.Helper()
	for _, n := range nodes {
		missing := 0
		for i := range count {
			Eventually(c.T, ReadyTimeout, n.ID+" answers", func() error {
				switch got := n.Ask("GET", fmt.Sprint(prefix, i)); got {
				case "v":
				case nil:
					missing++
				default:
					return fmt.Errorf("%v", got)
				}
				return nil
			})
		}
		if missing > 0 {
			c.T.Errorf("%s: %d of %d acknowledged writes of %q are gone", n.ID, missing, count, prefix)
		}
	}
}

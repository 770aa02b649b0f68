package program

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

// These calls wait out an outage. A mistake in the client's settings must not look like one.
func TestCallThatWaitsDoesNotHangWithoutTLSOrAtAWrongPort(t *testing.T) {
	cert := certtest.Authority(t).Issue(t, "localhost", -time.Hour, certtest.Year)
	_, secured := startServe(t, t.TempDir(), "--tls-cert", cert.Cert, "--tls-key", cert.Key)
	_, plain := startServe(t, t.TempDir())
	for want, port := range map[string]int{"this port needs TLS": secured, "this is not a Redis port": plain + httpPortOffset} {
		for name, call := range map[string]func(context.Context, *client.Client) error{
			"Acquire": func(ctx context.Context, db *client.Client) error {
				_, err := lock.Acquire(ctx, db, "k", time.Minute)
				return err
			},
			"TryAcquire": func(ctx context.Context, db *client.Client) error {
				_, err := lock.TryAcquire(ctx, db, "k", time.Minute)
				return err
			},
			"Observe": func(ctx context.Context, db *client.Client) (err error) {
				for _, err = range lock.Observe(ctx, db, "k") {
					break
				}
				return err
			},
			"BLPop": func(ctx context.Context, db *client.Client) error {
				_, _, err := db.BLPop(ctx, "k")
				return err
			},
			"Consume": func(ctx context.Context, db *client.Client) error {
				return db.Consume(ctx, "k", client.ConsumeOptions{Group: "g"}, func(context.Context, client.StreamEntry) error { return nil })
			},
		} {
			t.Run(fmt.Sprint(name, ": ", want), func(t *testing.T) {
				db, err := client.New(client.Options{Addrs: []string{loopback(port)}})
				if err != nil {
					t.Fatal(err)
				}
				defer db.Close()
				ctx, cancel := context.WithTimeout(t.Context(), 8*time.Second)
				defer cancel()
				if err := call(ctx, db); ctx.Err() != nil || !strings.Contains(fmt.Sprint(err), want) {
					t.Errorf("the call has ended with %v, and its context with %v", err, ctx.Err())
				}
			})
		}
	}
}

package cli

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestNodeIsCalledUnreachableOnlyAfterASecondFailure(t *testing.T) {
	for lasts, want := range map[time.Duration]bool{1900 * time.Millisecond: false, time.Minute: true} {
		vtime.Test(t, func(t *testing.T) {
			c, dials := Connection{Addrs: []string{"node:1"}}, atomic.Int32{}
			sdk, err := client.New(client.Options{Addrs: c.Addrs, Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
				if dials.Add(1) > 1 {
					<-ctx.Done()
				}
				return nil, context.DeadlineExceeded
			}, DialTimeout: 2 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			defer sdk.Close()
			var said strings.Builder
			stop := c.hintIfUnreachable(&said, sdk)
			ctx, cancel := context.WithTimeout(t.Context(), lasts)
			defer cancel()
			_, err = sdk.Do(ctx, "PING")
			if stop(); strings.Contains(said.String(), "cannot be reached") != want {
				t.Errorf("after %v and %v, the user has read %q", lasts, err, said.String())
			}
		})
	}
}

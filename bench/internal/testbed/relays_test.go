package testbed

import (
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestConnectionsShareTheBandwidthOfTheirLink(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const bytes = 1 << 20
		r := newRelays(Link{Trip: time.Second, BytesPerSecond: bytes}, nil)
		defer r.close()
		began := time.Now()
		var receiving sync.WaitGroup
		for range 2 {
			sender, src := net.Pipe()
			dst, receiver := net.Pipe()
			r.running.Go(func() { r.carry(src, dst, &r.lines[0][1]) })
			r.running.Go(func() { _, _ = sender.Write(make([]byte, bytes)) }) // the receiver notices a failure
			receiving.Go(func() {
				if _, err := io.CopyN(io.Discard, receiver, bytes); err != nil {
					t.Error(err)
				}
			})
		}
		receiving.Wait()
		if took := time.Since(began); took != 2500*time.Millisecond {
			t.Errorf("what needs two seconds and half a round trip has taken %v", took)
		}
	})
}

package wire

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// fixedMemory is always scarce, or never.
type fixedMemory bool

func (fixedMemory) Take(int64)     {}
func (m fixedMemory) Scarce() bool { return bool(m) }

func TestBusyClientIsClosedOnlyIfMuchWaitsForIt(t *testing.T) {
	for name, c := range map[string]struct {
		bytes         int
		scarce, sends bool
		closed        bool
	}{
		"little waits":                 {bytes: 500},
		"much waits":                   {bytes: 1500, closed: true},
		"memory is scarce":             {bytes: 500, scarce: true, closed: true},
		"the queue is full":            {bytes: 2500, closed: true},
		"it still writes its pipeline": {bytes: 2500, sends: true},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				w := NewWriter(server, time.Minute, 2000, fixedMemory(c.scarce), new(atomic.Uint64))
				w.Spared = 1000
				w.Stalled = func(alive func()) func() {
					for i := 0; c.sends && i < 10; i++ {
						time.AfterFunc(time.Duration(i)*30*time.Second, alive)
					}
					return func() {}
				}
				w.Reply(new(command.Bulk(make([]byte, c.bytes))), 2)
				go func() { _ = w.Flush() }() // the read below tells what became of it
				time.Sleep(5 * time.Minute)
				if _, err := io.ReadFull(client, make([]byte, c.bytes)); (err != nil) != c.closed {
					t.Errorf("after five minutes, the read returns %v", err)
				}
				_ = client.Close()
			})
		})
	}
}

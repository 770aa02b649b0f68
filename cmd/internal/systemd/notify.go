// Package systemd has what a node needs to run as a service: it reports the state of a start
// (notify.go), gives the journal the priority of each line (journal.go), reads what a unit would
// run (unit.go), and prepares the unit's directories and files (prepare.go).
package systemd

import (
	"context"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// extension is how much more time a start asks for, every extendPause.
	extension   = 90 * time.Second
	extendPause = time.Second
)

// Notify sends lines such as "READY=1" to systemd, as sd_notify(3) does. It does nothing outside a
// unit of Type=notify. If a message is lost, the start runs into its timeout.
func Notify(state string) {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return
	}
	_ = conn.SetWriteDeadline(time.Now().Add(extendPause)) // every socket has deadlines
	_, _ = conn.Write([]byte(state))
	_ = conn.Close()
}

// Allow asks systemd to wait that much longer for the current start or stop.
func Allow(d time.Duration) { Notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", d.Microseconds())) }

// Prolong keeps a start from timing out, for as long as slow returns true and ctx lasts.
func Prolong(ctx context.Context, slow func() bool) {
	for wait.For(ctx, extendPause) {
		if slow() {
			Allow(extension)
		}
	}
}

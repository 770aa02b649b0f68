package resp

import (
	"net"
	"testing"
	"time"
)

// TestClientThatAlwaysHasMessagesIsStillHeard: otherwise it could never unsubscribe from a busy
// channel.
func TestClientThatAlwaysHasMessagesIsStillHeard(t *testing.T) {
	ours, theirs := net.Pipe()
	defer ours.Close()
	go func() { _, _ = theirs.Write([]byte("x")) }() // it ends when the pipe is closed
	s := &socket{Conn: ours}
	for deadline := time.Now().Add(testTimeout); time.Now().Before(deadline); {
		s.nudge()
		if err := s.readUntil(time.Time{}, false); err != nil {
			t.Fatal(err)
		}
		if n, _ := s.Read(make([]byte, 1)); n > 0 {
			return
		}
		s.takeMessages()
	}
	t.Error("the session never reads")
}

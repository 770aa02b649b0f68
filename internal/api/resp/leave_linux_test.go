package resp

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// TestGracefulStopFailsNoCommandOfABusyClient uses connections as the pool of redis-py does: it
// looks for a close before each use, but not between the commands of one use.
func TestGracefulStopFailsNoCommandOfABusyClient(t *testing.T) {
	https := httptest.NewTLSServer(nil)
	https.Close()
	uses := []string{"INCR n", "PING; SELECT 0; INCR n", "WATCH k; GET k; MULTI; SET k v; EXEC"}
	for name, secure := range map[string]*tls.Config{"TCP": nil, "TLS": {Certificates: https.TLS.Certificates}} {
		t.Run(name, func(t *testing.T) {
			srv := start(t, Config{TLS: secure, DrainTimeout: testTimeout}, newFake())
			srv.leaveTime = testTimeout // a client may be slow to send the next command
			var busy, ended sync.WaitGroup
			for i := range 4 * len(uses) {
				conn := rawtcp.Wrap(dial(t, srv).conn)
				if secure != nil {
					conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
				}
				busy.Add(1)
				began := sync.OnceFunc(busy.Done)
				ended.Go(func() {
					defer began()
					defer conn.Close()
					in := bufio.NewReader(conn)
					peek := func() error { _, err := in.Peek(1); return err }
					for open := true; open; began() {
						for line := range strings.SplitSeq(uses[i%len(uses)], "; ") {
							time.Sleep(2 * restTime)                 // so that the commands are no pipeline
							_, _ = io.WriteString(conn, line+"\r\n") // the read tells of a failure
							if reply, err := readRaw(in); err != nil || reply[0] == '-' {
								t.Errorf("%s has failed: %q, %v", line, reply, err)
								return
							}
						}
						open = errors.Is(rawtcp.WithoutWaiting(conn, peek), os.ErrDeadlineExceeded)
					}
				})
			}
			busy.Wait()
			if err := srv.Close(); err != nil {
				t.Error(err)
			}
			ended.Wait()
		})
	}
}

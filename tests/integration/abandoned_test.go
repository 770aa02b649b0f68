package integration

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestWriteThatTimedOutAtAFrozenNodeDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	const timeout = 3 * time.Second
	c := harness.StartCluster(t, 3)
	for _, choose := range []func() *harness.Node{c.Follower, c.Leader} {
		frozen := choose()
		impatient, patient := harness.DialRedis(t, frozen.Resp), harness.DialRedis(t, frozen.Resp)
		wantReply(t, impatient.Do("SET", "status", "queued"), harness.OK)
		wantReply(t, patient.Do("DEL", "other"), int64(0))
		consul, err := net.Dial("tcp", frozen.HTTP)
		if err != nil {
			t.Fatal(err)
		}
		frozen.Pause()
		if _, err := io.WriteString(consul, "PUT /v1/kv/status HTTP/1.1\r\nHost: localhost\r\nContent-Length: 3\r\n\r\nold"); err != nil {
			t.Fatal(err)
		}
		for conn, key := range map[*harness.Redis]string{impatient: "status", patient: "other"} {
			if _, err := conn.Write(harness.Encode("SET", key, "started")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(timeout)
		_, _ = impatient.Close(), consul.Close()
		wantReply(t, c.Others(frozen)[0].Ask("SET", "status", "finished"), harness.OK)
		frozen.Resume()

		if got, err := patient.Receive(); got != harness.OK {
			t.Fatalf("a client that has waited gets %v: %v", got, err)
		}
		netcat, err := net.Dial("tcp", frozen.Resp)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond) // input within 20 ms of the thaw counts as earlier
		_, _ = netcat.Write(harness.Encode("SET", "netcat", "1"))
		_ = netcat.(*net.TCPConn).CloseWrite()
		if got, _ := io.ReadAll(netcat); string(got) != "+OK\r\n" {
			t.Errorf("a client that closes its side after the thaw gets %q", got)
		}
		_ = netcat.Close()
		wantReply(t, patient.Do("GETDEL", "other"), "started")
		wantReply(t, patient.Do("GET", "status"), "finished")
	}
}

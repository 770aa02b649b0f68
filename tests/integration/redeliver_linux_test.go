package integration

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// socketWorker is a client that decides when it reads, and how it closes.
type socketWorker struct {
	t      *testing.T
	socket net.Conn // below TLS
	conn   net.Conn
}

func (w socketWorker) send(args ...string) socketWorker {
	request := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	_, _ = w.conn.Write(request) // the read fails too
	return w
}

// read returns the last string of a reply, or its first line.
func (w socketWorker) read() string {
	w.t.Helper()
	reply, err := rig.ReadReply(bufio.NewReader(w.conn))
	if err != nil {
		w.t.Fatal(err)
	}
	if n := len(reply.Elements); n > 0 {
		return reply.Elements[n-1].Text
	}
	return reply.Line
}

// breakOff reads one byte of the reply, and closes the socket.
func (w socketWorker) breakOff() {
	_, _ = io.ReadFull(w.socket, make([]byte, 1))
	_ = w.socket.Close()
}

func (w socketWorker) closeOwnSide() {
	half, ok := w.conn.(interface{ CloseWrite() error })
	if !ok {
		w.t.Fatalf("a %T cannot close one side", w.conn)
	}
	_ = half.CloseWrite()
}

func TestJobsReturnOverEachKindOfSocket(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"tcp", "tls", "unix"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			n, dial := startWithSocket(t, kind)
			other, long := dial(), strings.Repeat("j", 600_000)
			other.send("RPUSH", "queue:kept", "closed", "held", long).read()
			closing := dial()
			closing.send("BLPOP", "queue:kept", "0").read()
			_ = closing.conn.Close()
			dial().send("BLPOP", "queue:kept", "0").read()
			busy := dial().send("BLPOP", "queue:kept", "0")

			// The two returns take so long that the jobs above would be back too.
			other.send("RPUSH", "queue:broken", "job").read()
			dial().send("BLPOP", "queue:broken", "0").breakOff()
			dial().send("BLPOP", "queue:broken", "0").breakOff()
			last := dial()
			wantReply(t, last.send("BLPOP", "queue:broken", "60").read(), "job")
			wantReply(t, other.send("LLEN", "queue:kept").read(), ":0")
			wantReply(t, len(busy.read()), len(long))
			n.AwaitLog("has reset its connection")

			// A worker that does not read must not hold up a graceful stop.
			other.send("RPUSH", "queue:kept", long[:150_000]).read()
			_, _ = io.ReadFull(dial().send("LPOP", "queue:kept").socket, make([]byte, 1))
			n.Stop()
		})
	}
}

// The socket stays open and acknowledges the reply, as that of a proxy or of redis-rb 4 does.
func TestJobReturnsIfItsClientHasLeftBeforeTheReply(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"tcp", "tls", "unix"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			n, dial := startWithSocket(t, kind)
			other, leaving := dial(), dial()
			other.send("RPUSH", "queue:a", "job").read()
			n.Pause()
			leaving.send("LPOP", "queue:a")
			leaving.closeOwnSide()
			n.Resume()
			wantReply(t, leaving.read(), "$3")
			wantReply(t, other.send("BLPOP", "queue:a", "60").read(), "job")
		})
	}
}

// redis-rb 4 ends only TLS at a timeout. After a partition, that end can arrive behind the reply.
func TestJobReturnsIfTheEndOfTLSCrossesItsReply(t *testing.T) {
	t.Parallel()
	_, dial := startWithSocket(t, "tls")
	other := dial()
	other.send("RPUSH", "queue:a", "closed", "closed below TLS", "closed in turn", "unread").read()
	closing := dial().send("LPOP", "queue:a")
	closing.read()
	_ = closing.conn.Close()

	abrupt := dial().send("LPOP", "queue:a")
	abrupt.read()
	_ = abrupt.socket.Close()

	polite := dial().send("LPOP", "queue:a")
	polite.read()
	polite.closeOwnSide()
	_, _ = io.ReadAll(polite.conn)
	_ = polite.socket.Close()

	leaving := dial().send("LPOP", "queue:a")
	_, _ = io.ReadFull(leaving.socket, make([]byte, 1))
	leaving.closeOwnSide()
	wantReply(t, other.send("BLPOP", "queue:a", "30").read(), "unread")
	wantReply(t, other.send("LLEN", "queue:a").read(), ":0")
}

func TestJobReturnsIfItsClientHasQuitWhileTheNodeWasFrozen(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"tcp", "tls", "unix", "not accepted yet"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			n, dial := startWithSocket(t, kind)
			other, leaving := dial(), dial()
			other.send("RPUSH", "queue:a", "job").read()
			n.Pause()
			if kind == "not accepted yet" {
				leaving.conn = harness.DialRedis(t, n.Resp).Conn
			}
			_, _ = io.WriteString(leaving.conn, "LPOP queue:a\r\nQUIT\r\n")
			time.Sleep(time.Second) // the client's timeout
			leaving.closeOwnSide()
			n.Resume()
			// Depending on the node's ticks, a freeze of a second may already make it refuse the pop.
			if got := leaving.read(); !strings.HasPrefix(got, "-TRYAGAIN not applied: the client has closed its side") {
				wantReply(t, got, "$3")
			}
			wantReply(t, other.send("BLPOP", "queue:a", "30").read(), "job")
		})
	}
}

func startWithSocket(t *testing.T, kind string) (n *harness.Node, dial func() socketWorker) {
	n = harness.NewCluster(t, 1, "--redeliver", "queue:*").Nodes[0]
	network, addr, roots := "tcp", n.Resp, x509.NewCertPool()
	switch kind {
	case "tls":
		ca := certtest.Authority(t)
		pair := ca.Issue(t, "localhost", -time.Hour, time.Hour)
		roots.AppendCertsFromPEM([]byte(certtest.Text(t, ca.Cert)))
		n.Flags = append(n.Flags, "--tls-cert", pair.Cert, "--tls-key", pair.Key)
	case "unix":
		dir, err := os.MkdirTemp("", "socket") // the path of t.TempDir may be too long
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = os.RemoveAll(dir) })
		network, addr = "unix", filepath.Join(dir, "redis.sock")
		n.Flags = append(n.Flags, "--plain-addr", "unix://"+addr)
	}
	n.Start()
	n.AwaitLog("raised the feature level")
	return n, func() socketWorker {
		socket, err := new(net.Dialer).DialContext(t.Context(), network, addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = socket.Close() })
		_ = socket.SetDeadline(time.Now().Add(2 * time.Minute))
		w := socketWorker{t, socket, socket}
		if kind == "tls" {
			w.conn = tls.Client(socket, &tls.Config{RootCAs: roots, ServerName: "localhost"})
		}
		w.send("PING").read()
		return w
	}
}

package server

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/connectivity"

	"github.com/raftcask/raftcask/internal/rig"
)

// kept is a connection that a program keeps open.
type kept struct {
	net.Conn
	in *bufio.Reader
}

func (h *holding) keep(m *rackMachine, port string) kept {
	conn, err := h.client.Dial(h.ctx, m.ip.String()+port)
	h.must(err)
	h.stops = append(h.stops, func() { _ = conn.Close() })
	return kept{conn, bufio.NewReader(conn)}
}

// do sends an inline command, and returns the first line of the reply, or "closed".
func (k kept) do(line string) string {
	_, _ = io.WriteString(k, line+"\r\n") // the read fails too
	reply, err := rig.ReadReply(k.in)
	if err != nil {
		return "closed"
	}
	return reply.Line
}

// get returns the status of an HTTP request, or 0.
func (k kept) get(path string) int {
	_, _ = io.WriteString(k, "GET "+path+" HTTP/1.1\r\nHost: localhost\r\n\r\n") // the read fails too
	answer, err := http.ReadResponse(k.in, nil)
	if err != nil {
		return 0
	}
	defer answer.Body.Close()
	_, _ = io.Copy(io.Discard, answer.Body)
	return answer.StatusCode
}

// closed reports whether the node has closed the connection.
func (k kept) closed() bool {
	_ = k.SetReadDeadline(time.Now().Add(10 * time.Millisecond))
	defer func() { _ = k.SetReadDeadline(time.Time{}) }()
	_, err := io.Copy(io.Discard, k.in)
	return err == nil || !strings.Contains(err.Error(), "timeout")
}

func TestRemovedNodeSendsItsClientsElsewhere(t *testing.T) {
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		idle, writer, subscriber, worker := h.keep(m, ":7379"), h.keep(m, ":7379"), h.keep(m, ":7379"), h.keep(m, ":7379")
		subscriber.do("SUBSCRIBE news")
		_, _ = io.WriteString(worker, "BLPOP jobs 0\r\n")
		browser, etcd := h.keep(m, ":8379"), h.etcd(m)
		browser.get("/v1/kv/first")
		_, err := pb.NewKVClient(etcd).Put(h.ctx, &pb.PutRequest{Key: []byte("k")})
		h.must(err)

		h.remove(m)
		h.await("the writer's connection is closed", func() bool {
			reply := writer.do("SET k v")
			if reply != "+OK" && reply != "closed" {
				t.Fatalf("the writer gets %s", reply)
			}
			return reply == "closed"
		})
		time.Sleep(5 * time.Second)
		for name, conn := range map[string]kept{"idle client": idle, "subscriber": subscriber, "worker": worker, "HTTP client": browser} {
			if !conn.closed() {
				t.Errorf("the %s keeps its connection", name)
			}
		}
		if etcd.GetState() == connectivity.Ready {
			t.Error("the client of etcd keeps its connection")
		}
		if got := m.do("PING"); got != "closed" {
			t.Errorf("a load balancer's check gets %s", got)
		}
		if status := h.keep(m, ":8379").get("/readyz"); status != http.StatusServiceUnavailable {
			t.Errorf("/readyz answers %d", status)
		}
		m.stop()
	})
}

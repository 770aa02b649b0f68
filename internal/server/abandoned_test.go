package server

import (
	"bufio"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	sdk "github.com/raftcask/raftcask/client"
)

func TestWriteThatTimedOutInAPartitionDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(*Config) {}, func(r *rack) {
		cut, client := r.leader(), netip.MustParseAddr("10.0.1.1")
		impatient, patient := cut.dial("SET status queued"), cut.dial("PING")
		var heals []func()
		for _, m := range r.roles()[1:] {
			heals = append(heals, r.net.Cut(cut.ip, m.ip), r.net.Cut(m.ip, cut.ip))
		}
		other := r.roles()[1]
		impatient.send("SET status started")
		patient.send("SET patient served")
		time.Sleep(100 * time.Millisecond)
		healToClient, healFromClient := r.net.Cut(cut.ip, client), r.net.Cut(client, cut.ip)

		time.Sleep(5 * time.Second)
		_ = impatient.Close()
		other.dial().send("SET status finished").gets("+OK")
		for _, heal := range heals {
			heal()
		}
		time.Sleep(4 * time.Second) // TCP repeats the close only now
		healToClient()
		healFromClient()

		patient.gets("+OK")
		time.Sleep(time.Second)
		r.mustHave("patient", "served")
		r.mustHave("status", "finished")
	})
}

// layered is a connection above another one, as TLS is.
type layered struct{ net.Conn }

func (c layered) NetConn() net.Conn { return c.Conn }

func TestCommandThatTheSDKHasGivenUpInAPartitionDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	const library = "#!lua name=l\nredis.register_function('version', function() return %d end)"
	type change struct{ old, newer, read []any }
	for name, c := range map[string]change{
		"FUNCTION": {
			[]any{"FUNCTION", "LOAD", "REPLACE", fmt.Sprintf(library, 1)},
			[]any{"FUNCTION", "LOAD", "REPLACE", fmt.Sprintf(library, 2)}, []any{"FCALL", "version", 0},
		},
		"ACL": {[]any{"ACL", "SETUSER", "app", "on"}, []any{"ACL", "SETUSER", "app", "off"}, []any{"ACL", "LIST"}},
		"CONFIG": {
			[]any{"CONFIG", "SET", "notify-keyspace-events", "KA"},
			[]any{"CONFIG", "SET", "notify-keyspace-events", "Eg"}, []any{"CONFIG", "GET", "notify-keyspace-events"},
		},
	} {
		for _, kind := range []string{"Client", "Conn"} {
			t.Run(name+" by a "+kind, func(t *testing.T) {
				withHolding(t, func(h *holding) {
					far := h.net.Start(netip.MustParseAddr("10.0.1.2"))
					defer far.Kill()
					do := h.doFrom(kind, func(ctx context.Context, network, addr string) (net.Conn, error) {
						conn, err := far.DialContext(ctx, network, addr)
						return layered{conn}, err
					})
					h.must(do(h.ctx, c.old)) // opens the connection
					heal := h.net.Cut(netip.MustParseAddr("10.0.1.2"), h.leader().ip)
					ctx, cancel := context.WithTimeout(h.ctx, time.Second)
					defer cancel()
					if err := do(ctx, c.old); !errors.Is(err, context.DeadlineExceeded) {
						h.t.Fatalf("in the partition: %v", err)
					}

					db := h.sdk()
					read := func() string {
						reply, err := db.Do(h.ctx, c.read...)
						h.must(err)
						return fmt.Sprintf("%s", reply)
					}
					_, err := db.Do(h.ctx, c.newer...)
					h.must(err)
					want := read()
					heal()
					time.Sleep(5 * time.Second)
					if got := read(); got != want {
						h.t.Errorf("%s has become %s", want, got)
					}
				})
			})
		}
	}
}

// doFrom returns a function that sends a command to the leader, by the SDK's Client or Conn.
func (h *holding) doFrom(kind string, dial func(context.Context, string, string) (net.Conn, error)) func(context.Context, []any) error {
	opts := sdk.Options{Addrs: []string{h.leader().ip.String()}, Dialer: dial}
	if kind == "Client" {
		db, err := sdk.New(opts)
		h.must(err)
		h.stops = append(h.stops, func() { _ = db.Close() })
		return func(ctx context.Context, args []any) error {
			_, err := db.Do(ctx, args...)
			return err
		}
	}
	conn, err := sdk.Dial(h.ctx, opts)
	h.must(err)
	return func(ctx context.Context, args []any) error {
		var words []string
		for _, arg := range args {
			words = append(words, fmt.Sprint(arg))
		}
		_, err := conn.Do(ctx, words[0], words[1:]...)
		return err
	}
}

// sendHTTP sends a request on a new connection.
func (h *holding) sendHTTP(m *rackMachine, port, line, body string) net.Conn {
	conn, err := h.client.Dial(h.ctx, m.ip.String()+":"+port)
	h.must(err)
	h.stops = append(h.stops, func() { _ = conn.Close() })
	_, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", line, m.ip, len(body), body)
	h.must(err)
	return conn
}

// putByHTTP sends a write of one key to Consul's API, and one to etcd's JSON gateway.
func (h *holding) putByHTTP(m *rackMachine, key, value string) (consul, gateway net.Conn) {
	encode := base64.StdEncoding.EncodeToString
	body := fmt.Sprintf(`{"key":%q,"value":%q}`, encode([]byte(key)), encode([]byte(value)))
	return h.sendHTTP(m, "8379", "PUT /v1/kv/"+key, value), h.sendHTTP(m, "11379", "POST /v3/kv/put", body)
}

func (h *holding) wantStatus(want int, conns ...net.Conn) {
	h.t.Helper()
	for _, conn := range conns {
		answer, err := http.ReadResponse(bufio.NewReader(conn), nil)
		h.must(err)
		if text, _ := io.ReadAll(answer.Body); answer.StatusCode/100 != want/100 {
			h.t.Errorf("%s answers %d %s, want %d", conn.RemoteAddr(), answer.StatusCode, text, want)
		}
	}
}

func (h *holding) wantInEtcd(key, want string) {
	h.t.Helper()
	found, err := pb.NewKVClient(h.etcd(h.leader())).Range(h.ctx, &pb.RangeRequest{Key: []byte(key)})
	h.must(err)
	if len(found.Kvs) != 1 || string(found.Kvs[0].Value) != want {
		h.t.Errorf("etcd's key %s is %v, want %s", key, found.Kvs, want)
	}
}

func (h *holding) closeWrite(conns ...net.Conn) {
	for _, conn := range conns {
		h.must(closeWrite(conn))
	}
}

func closeWrite(conn net.Conn) error {
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok {
		return fmt.Errorf("a %T has no halves", conn)
	}
	return half.CloseWrite()
}

func TestHTTPWriteThatTimedOutInAPartitionDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		cut, other, client := h.roles()[1], h.leader(), netip.MustParseAddr("10.0.1.1")
		consul, gateway := h.putByHTTP(cut, "status", "queued")
		h.wantStatus(http.StatusOK, consul, gateway)
		heal := h.cut(cut, false)
		time.Sleep(3 * time.Second)
		consul, gateway = h.putByHTTP(cut, "status", "started")
		time.Sleep(100 * time.Millisecond)
		healToClient, healFromClient := h.net.Cut(cut.ip, client), h.net.Cut(client, cut.ip)

		time.Sleep(3 * time.Second)
		_, _ = consul.Close(), gateway.Close()
		consul, gateway = h.putByHTTP(other, "status", "finished")
		h.wantStatus(http.StatusOK, consul, gateway)
		heal()
		time.Sleep(6 * time.Second) // TCP repeats the close only now
		healToClient()
		healFromClient()

		time.Sleep(2 * time.Second)
		h.mustHave("status", "finished")
		h.wantInEtcd("status", "finished")
	})
}

func TestHalfClosedClientGetsAReplyToEachCommand(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		const refused = "-TRYAGAIN not applied: the client has closed its side"
		node := h.roles()[1]
		ask := func(value string, lines string, want ...string) (consul, gateway net.Conn) {
			redis := node.dial().send(lines)
			consul, gateway = h.putByHTTP(node, "web", value)
			h.closeWrite(redis.Conn, consul, gateway)
			for _, reply := range append(want, "EOF") {
				redis.gets(reply)
			}
			return consul, gateway
		}
		consul, gateway := h.putByHTTP(node, "web", "first") // it raises the feature level
		h.wantStatus(http.StatusOK, consul, gateway)
		consul, gateway = ask("kept", "SET k kept\r\nBLPOP empty 0\r\nSET k late", "+OK", refused, refused)
		h.wantStatus(http.StatusOK, consul, gateway)

		heal := h.cut(node, false)
		time.Sleep(3 * time.Second)
		consul, gateway = ask("late", "SET k late\r\nACL SETUSER late on\r\nGET k", refused, refused, refused)
		h.wantStatus(http.StatusServiceUnavailable, consul, gateway)
		heal()
		time.Sleep(5 * time.Second)
		h.mustHave("k", "kept")
		h.mustHave("web", "kept")
		h.wantInEtcd("web", "kept")
	})
}

func TestWriteBehindUnreadRepliesSurvivesAnOutage(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		const reads = 16
		node := h.roles()[1]
		h.set("report", strings.Repeat("x", 50_000))
		slow := node.dial().send(strings.Repeat("GET report\r\n", reads-1) + "GET report")
		time.Sleep(27 * time.Second) // the probes of its full window are now far apart
		heal := h.cut(node, false)
		time.Sleep(2500 * time.Millisecond)
		slow.send("SET slow served")
		time.Sleep(2500 * time.Millisecond)
		heal()
		time.Sleep(defaultLeaderWait)
		for range reads {
			slow.next()
		}
		slow.gets("+OK")
	})
}

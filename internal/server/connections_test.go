package server

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/server/policy"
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

func TestNodeThatLeavesSoonServesButGetsNoNewClients(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		m.do("RAFTCASK LEAVE LATER")
		m.do("RAFTCASK LEAVE SOON")
		if status, reply := h.keep(m, ":8379").get("/readyz"), h.keep(m, ":7379").do("SET k v"); status != http.StatusServiceUnavailable || reply != "+OK" {
			t.Errorf("/readyz answers %d, and a write %s", status, reply)
		}
		time.Sleep(2 * time.Minute)
		if status := h.keep(m, ":8379").get("/readyz"); status != http.StatusOK {
			t.Errorf("nobody has removed the node, but /readyz answers %d", status)
		}
	})
}

func TestRemovedNodeSendsItsClientsElsewhere(t *testing.T) {
	t.Parallel()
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

func TestTimeoutClosesOnlyIdleClients(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		idle, busy, subscriber, worker, monitor := h.keep(m, ":7379"), h.keep(m, ":7379"), h.keep(m, ":7379"), h.keep(m, ":7379"), h.keep(m, ":7379")
		subscriber.do("SUBSCRIBE news")
		monitor.do("MONITOR")
		_, _ = io.WriteString(worker, "BLPOP jobs 0\r\n")
		if time.Sleep(time.Minute); idle.closed() {
			t.Error("a client is closed without a timeout")
		}
		busy.do("CONFIG SET timeout 5")
		for range 5 {
			time.Sleep(4 * time.Second)
			if got := busy.do("PING"); got != "+PONG" {
				t.Fatalf("the busy client gets %s", got)
			}
		}
		busy.do("RPUSH jobs 1")
		time.Sleep(3 * time.Second) // the worker's time begins with its reply
		if got := []bool{idle.closed(), subscriber.closed(), worker.closed(), monitor.closed()}; !slices.Equal(got, []bool{true, false, false, false}) {
			t.Errorf("closed, of the idle client, the subscriber, the worker and the monitor: %v", got)
		}
		if time.Sleep(4 * time.Second); !worker.closed() {
			t.Error("the worker stays after its wait")
		}
	})
}

func TestAdministratorGetsIntoAFullRedisPort(t *testing.T) {
	t.Parallel()
	const full = "-ERR max number of clients reached"
	withHolding(t, func(h *holding) {
		m := h.leader()
		m.do("ACL SETUSER app on >secret ~* +@all -@dangerous")
		for range 200 { // with all rights, so they fill the reserve too
			h.keep(m, ":7379").do("INFO server")
		}
		app, silent := h.keep(m, ":7379"), h.keep(m, ":7379")
		app.do("AUTH app secret")
		for who, got := range map[string]string{"a user": app.do("CLIENT ID"), "a write": m.do("SET k v"), "a library": m.do("HELLO 3"), "a check": m.do("PING")} {
			if got != full {
				t.Errorf("%s gets %s", who, got)
			}
		}
		if reply, _ := rig.ReadReply(silent.in); reply.Line != full {
			t.Errorf("a silent client gets %q", reply.Line)
		}

		cli, err := client.New(client.Options{Addrs: []string{m.ip.String()}, Dialer: h.client.DialContext, ClientName: "raftcask-cli"})
		h.must(err)
		defer cli.Close()
		_, err = cli.Do(h.ctx, "RAFTCASK", "STATUS")
		h.must(err)

		admin := h.keep(m, ":7379")
		admin.do("CLIENT LIST")
		for range 100 {
			time.Sleep(time.Millisecond)
			h.keep(m, ":7379")
		}
		if got := admin.do("CONFIG SET maxclients 500") + admin.do("SET k v"); got != "+OK+OK" {
			t.Errorf("after a flood, the administrator gets %s", got)
		}
	})
}

func TestAdministratorGetsIntoFullPortsOfEtcdAndHTTP(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.leader()
		m.do("ACL SETUSER app on >secret +@all -@dangerous +etcd ~*")
		put := func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("k")})
			return err
		}
		first := h.etcd(m)
		h.must(put(h.ctx, first))
		for i := range 120 {
			if i >= 100 {
				time.Sleep(100 * time.Millisecond) // the port replaces no spare connection sooner
			}
			h.must(put(h.ctx, h.etcd(m)))
			h.keep(m, ":8379").get("/v1/kv/first")
		}
		if _, open := h.http(m, "GET", "/metrics", "", ""); !strings.Contains(open, "\nraftcask_etcd_connections 108\n") {
			t.Error("the port for etcd's API has not 100 connections and 8 spare ones")
		}
		time.Sleep(100 * time.Millisecond)
		conn := h.etcd(m)
		login, err := pb.NewAuthClient(conn).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
		h.must(err)
		app := metadata.AppendToOutgoingContext(h.ctx, rpctypes.TokenFieldNameGRPC, login.Token)
		if err := put(app, conn); status.Code(err) != codes.Unavailable {
			t.Errorf("a user of the full port gets %v", err)
		}
		h.must(first.Close())
		time.Sleep(time.Second)
		h.must(put(app, conn))

		for path, want := range map[string]int{"/v1/kv/first": http.StatusTooManyRequests, "/ui/api/clients": http.StatusOK, "/ui/api/clients?token=app:secret": http.StatusTooManyRequests} {
			if got := h.keep(m, ":8379").get(path); got != want {
				t.Errorf("%s answers %d, want %d", path, got, want)
			}
		}
	})
}

// With one address, rueidis asks for CLUSTER SLOTS. If that works, it panics at an MGET across
// slots.
func TestSentinelModeIsNotTakenForARedisCluster(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Policy.RedisMode = policy.Sentinel }, func(r *rack) {
		roles := r.roles()
		for line, want := range map[string]string{
			"CLUSTER SLOTS": "-ERR This instance has cluster support disabled", "INFO cluster": "cluster_enabled:0",
			"INFO replication": "role:slave", "SENTINEL get-master-addr-by-name mymaster": "7379",
		} {
			if got := roles[1].do(line); !strings.Contains(got, want) {
				t.Errorf("%s: %s", line, got)
			}
		}
	})
}

func TestMemoryStatsAndDoctorAnswer(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.set("second", "2")
		stats, err := h.sdk().Do(h.ctx, "MEMORY", "STATS")
		if text := fmt.Sprint(stats); err != nil || !regexp.MustCompile(`keys.count.2\b`).MatchString(text) {
			t.Errorf("MEMORY STATS: %s, %v", text, err)
		}
		m := h.leader()
		if got := m.do("MEMORY DOCTOR"); !strings.HasPrefix(got, "No problem") {
			t.Errorf("MEMORY DOCTOR: %s", got)
		}
		m.do("CONFIG SET maxmemory 1")
		h.await("MEMORY DOCTOR warns", func() bool { return strings.Contains(m.do("MEMORY DOCTOR"), "writes that add keys are refused") })
		if got := m.do(`EVAL "return redis.call('swapdb', 0, 1)" 0`); !strings.Contains(got, "SWAPDB is not supported") {
			t.Errorf("a script gets %s", got)
		}
	})
}

func TestLeakedClientsOfEtcdDoNotReplaceEachOtherWithoutEnd(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.leader()
		put := func(conn *grpc.ClientConn) error {
			_, err := pb.NewKVClient(conn).Put(h.ctx, &pb.PutRequest{Key: []byte("k")}, grpc.WaitForReady(true))
			return err
		}
		for range 100 {
			h.must(put(h.etcd(m)))
		}
		var connects atomic.Int32
		for range 20 {
			conn := h.etcd(m)
			go func() { // as etcd's library does
				for state := connectivity.Idle; connects.Load() < 500; state = conn.GetState() {
					if conn.Connect(); state == connectivity.Ready {
						connects.Add(1)
					}
					if !conn.WaitForStateChange(h.ctx, state) {
						return
					}
				}
			}()
		}
		if time.Sleep(10 * time.Second); connects.Load() > 110 {
			t.Errorf("20 clients have connected %d times in 10 s", connects.Load())
		}
		h.must(put(h.etcd(m)))
	})
}

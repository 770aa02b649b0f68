package server

// Whole nodes in virtual time, and programs that hold locks and leases or watch keys.

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// shortestTTL is the time to live that docs/locks.md names.
const shortestTTL = 2 * time.Second

// holding is a rack of three nodes with all front ends, on which computing takes time.
type holding struct {
	*rack
	ctx   context.Context
	stops []func()
}

func withHolding(t *testing.T, test func(h *holding), changes ...func(cfg *Config)) {
	change := func(cfg *Config) {
		cfg.HTTPAPI, cfg.Etcd.Bind = "open", strings.Replace(cfg.Resp.Bind, ":7379", ":11379", 1)
		cfg.Host.Compute = func() { time.Sleep(10 * time.Millisecond) }
		for _, change := range changes {
			change(cfg)
		}
	}
	withRack(t, 3, change, func(r *rack) {
		ctx, cancel := context.WithCancel(r.t.Context())
		h := &holding{rack: r, ctx: ctx}
		defer func() {
			cancel()
			for _, stop := range h.stops {
				stop()
			}
		}()
		test(h)
	})
}

func (h *holding) must(err error) {
	if h.t.Helper(); err != nil {
		h.t.Fatal(err)
	}
}

func (h *holding) sdk() *client.Client {
	opts := client.Options{Dialer: h.client.DialContext, Timeout: time.Minute}
	for _, m := range h.machines {
		opts.Addrs = append(opts.Addrs, m.ip.String())
	}
	db, err := client.New(opts)
	h.must(err)
	h.stops = append(h.stops, func() { _ = db.Close() })
	return db
}

func (h *holding) etcd(m *rackMachine) *grpc.ClientConn {
	conn, err := grpc.NewClient("passthrough:///"+m.ip.String()+":11379", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return h.client.Dial(ctx, addr) }))
	h.must(err)
	h.stops = append(h.stops, func() { _ = conn.Close() })
	return conn
}

// http returns the status and the body of an answer of Consul's API.
func (h *holding) http(m *rackMachine, method, path, body, accept string) (int, string) {
	request, err := http.NewRequestWithContext(h.ctx, method, "http://"+m.ip.String()+":8379"+path, strings.NewReader(body))
	h.must(err)
	request.Header.Set("Accept", accept)
	answer, err := (&http.Transport{DialContext: h.client.DialContext, DisableKeepAlives: true}).RoundTrip(request)
	h.must(err)
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text)
}

// cut lets nothing pass between a machine and the other nodes, and with clients not to these
// either.
func (h *holding) cut(m *rackMachine, clients bool) (heal func()) {
	var heals []func()
	for _, other := range h.machines {
		ip := other.ip
		if other == m && !clients {
			continue
		} else if other == m {
			ip = netip.MustParseAddr("10.0.1.1")
		}
		heals = append(heals, h.net.Cut(m.ip, ip), h.net.Cut(ip, m.ip))
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

// keepWriting returns when the test ends.
func (h *holding) keepWriting(m *rackMachine) {
	for h.ctx.Err() == nil {
		m.do("INCR behind")
		time.Sleep(100 * time.Millisecond)
	}
}

// hold takes a lock and a lease. check fails the test if one of them was lost.
func (h *holding) hold(db *client.Client, name string) (check func()) {
	l, err := lock.Acquire(h.ctx, db, name, shortestTTL)
	h.must(err)
	lease, err := db.Lease(h.ctx, shortestTTL)
	h.must(err)
	h.must(db.Set(h.ctx, name+"/up", nil, client.WithLease(lease)))
	return func() {
		h.t.Helper()
		n, err := db.Exists(h.ctx, name, name+"/up")
		if l.Context().Err() != nil || lease.Context().Err() != nil || n != 2 {
			h.t.Errorf("%s: lock: %v; lease: %v; %d keys, %v", name, context.Cause(l.Context()), context.Cause(lease.Context()), n, err)
		}
	}
}

// script takes some seconds, in which it holds the writes to the key "hot".
func script(first string) string {
	return fmt.Sprintf(`EVAL "%s for i=1,6000 do redis.call('EXISTS',KEYS[1]) end" 1 hot`, first)
}

// runScript returns after a script that has outlasted two leases.
func (h *holding) runScript(first string) {
	h.t.Helper()
	began := time.Now()
	if reply := h.leader().do(script(first)); reply != "$-1" || time.Since(began) < 2*shortestTTL {
		h.t.Errorf("the script got %s after %v", reply, time.Since(began))
	}
}

func TestLocksSurviveAndTheSDKMovesOnWhenTheLeaderFails(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(h *holding, m *rackMachine){
		"killed":  func(h *holding, m *rackMachine) { h.kill(m) },
		"silent":  func(h *holding, m *rackMachine) { h.cut(m, true) },
		"cut off": func(h *holding, m *rackMachine) { h.cut(m, false) },
		"stopped": func(h *holding, m *rackMachine) {
			m.server.Load().Node().Group().HandOver(h.ctx)
			h.kill(m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withHolding(t, func(h *holding) {
				var checks []func()
				for i := range 10 { // so that some renewal is sent at the worst moment
					checks = append(checks, h.hold(h.sdk(), fmt.Sprint("holder", i)))
					time.Sleep(shortestTTL / 30)
				}
				writes := map[string]func(db *client.Client) error{
					"INCR": func(db *client.Client) error { _, err := db.Incr(h.ctx, "n"); return err },
					"a transaction": func(db *client.Client) error {
						_, err := db.Transact(h.ctx, func(_ *client.Snapshot, b *client.Batch) error { b.IncrBy("n", 1); return nil })
						return err
					},
					"a write with its own connection": func(db *client.Client) error { _, err := db.Do(h.ctx, "SORT", "none", "STORE", "none"); return err },
				}
				clients := map[string]*client.Client{}
				for name, write := range writes {
					clients[name] = h.sdk()
					h.must(write(clients[name]))
					time.Sleep(100 * time.Millisecond) // it finds the leader
					h.must(write(clients[name]))
				}
				roles := h.roles()
				fail(h, roles[0])
				began := time.Now()
				var plain atomic.Int64
				var all sync.WaitGroup
				for name, write := range writes {
					all.Go(func() {
						err := write(clients[name])
						if took := time.Since(began); err != nil || plain.Load() > 0 && took > time.Duration(plain.Load())+150*time.Millisecond {
							h.t.Errorf("%s took %v, and a plain client %v: %v", name, took, time.Duration(plain.Load()), err)
						}
					})
				}
				roles[1].do("SET plain 1")
				plain.Store(int64(time.Since(began)))
				all.Wait()
				time.Sleep(3 * shortestTTL)
				if n := roles[1].do("GET n"); n != "6" {
					h.t.Errorf("six increments have given %s", n)
				}
				for _, check := range checks {
					check()
				}
			})
		})
	}
}

func TestHolderThatAloneCannotReachTheLeaderKeepsItsLock(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		var checks []func()
		for i := range 10 { // so that some renewal is sent at the worst moment
			checks = append(checks, h.hold(h.sdk(), fmt.Sprint("holder", i)))
			time.Sleep(shortestTTL / 30)
		}
		time.Sleep(shortestTTL) // all renew at the leader
		defer h.net.Cut(h.leader().ip, netip.MustParseAddr("10.0.1.1"))()
		time.Sleep(10 * shortestTTL)
		for _, check := range checks {
			check()
		}
	})
}

func TestOtherCommandsCostTheSDKNoLock(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		db := h.sdk()
		check := h.hold(db, "job")
		var all sync.WaitGroup
		for i := range 40 {
			all.Go(func() {
				time.Sleep(time.Duration(i+1) * 100 * time.Millisecond)
				if _, err := db.Incr(h.ctx, "hot"); err != nil {
					h.t.Error(err)
				}
			})
		}
		h.runScript("redis.call('GET','job') redis.call('DBSIZE')")
		all.Wait()
		check()
		for _, m := range h.machines {
			m.do("CLIENT PAUSE 6000")
		}
		time.Sleep(6 * time.Second)
		check()
	})
}

func TestFullDisksCostNoLock(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		check := h.hold(h.sdk(), "job")
		for _, m := range h.machines {
			m.disk.SetLimit(m.disk.Used() + 200<<10)
		}
		// A full leader gives way to a node with room, and merges make some, so the filling goes on.
		const pause = 200 * time.Millisecond
		for i, fullFor := 0, time.Duration(0); fullFor < 5*shortestTTL; i++ {
			if reply := h.leader().do(fmt.Sprintf("SET filler%d %030001d", i, 0)); strings.Contains(reply, "full") {
				fullFor += pause
				time.Sleep(pause)
			} else if i > 1000 {
				h.t.Fatalf("the disks must be full: %s", reply)
			}
		}
		check()
	})
}

// Libraries such as ioredis and Lettuce have one connection for a whole program.
func TestRenewalBehindAWaitingCommandKeepsItsLease(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		for i, first := range []string{"INCR hot", "BLPOP empty 5", script("")} {
			for _, m := range h.roles()[:2] {
				id := m.do("LEASE GRANT 1000")
				conn, err := h.client.Dial(h.ctx, m.ip.String()+":7379")
				h.must(err)
				var others sync.WaitGroup
				if i == 0 {
					others.Go(func() { h.runScript("") })
				}
				time.Sleep(300 * time.Millisecond)
				began := time.Now()
				fmt.Fprintf(conn, "%s\r\n", first)
				time.Sleep(300 * time.Millisecond)
				fmt.Fprintf(conn, "*3\r\n$5\r\nlease\r\n$5\r\nrenew\r\n$36\r\n%s\r\n", id)
				in := bufio.NewReader(conn)
				_, _ = in.ReadString('\n')
				if reply, err := in.ReadString('\n'); reply != ":1000\r\n" || time.Since(began) < 3*time.Second {
					h.t.Errorf("behind %.20s at %s, the renewal got %q after %v, %v", first, m.name, reply, time.Since(began), err)
				}
				others.Wait()
				time.Sleep(1500 * time.Millisecond)
				if reply := m.do("LEASE RENEW " + id); !strings.HasPrefix(reply, "-NOLEASE") {
					h.t.Errorf("the lease outlives its last renewal: %s", reply)
				}
				_ = conn.Close()
			}
		}
	})
}

func TestManyEtcdRenewalsDoNotQueueBehindAScript(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		const leases = 100
		api := pb.NewLeaseClient(h.etcd(h.roles()[1]))
		for id := range int64(leases) {
			_, err := api.LeaseGrant(h.ctx, &pb.LeaseGrantRequest{ID: id + 1, TTL: 5})
			h.must(err)
		}
		var scripts sync.WaitGroup
		defer scripts.Wait()
		scripts.Go(func() { h.runScript("") })
		time.Sleep(300 * time.Millisecond)
		stream, err := api.LeaseKeepAlive(h.ctx)
		h.must(err)
		began := time.Now()
		for id := range int64(leases) {
			h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: id + 1}))
		}
		for range leases {
			if answer, err := stream.Recv(); answer.GetTTL() != 5 || time.Since(began) > 2*time.Second {
				h.t.Fatalf("after %v: %v, %v", time.Since(began), answer, err)
			}
		}
	})
}

func TestCutOffNodeSendsHoldersAwayInTime(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		api := pb.NewLeaseClient(h.etcd(m))
		_, err := api.LeaseGrant(h.ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 10})
		h.must(err)
		var session struct{ ID string }
		_, created := h.http(m, http.MethodPut, "/v1/session/create", `{"TTL": "10s"}`, "")
		if json.Unmarshal([]byte(created), &session) != nil {
			h.t.Fatal(created)
		}
		time.Sleep(time.Second)
		h.cut(m, false)
		began := time.Now()
		var all sync.WaitGroup
		defer all.Wait()
		for _, ctx := range []context.Context{h.ctx, metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader)} {
			stream, err := api.LeaseKeepAlive(ctx)
			h.must(err)
			h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
			all.Go(func() {
				if _, err := stream.Recv(); status.Code(err) != codes.Unavailable || time.Since(began) > 3*time.Second {
					h.t.Errorf("a renewal got %v after %v", err, time.Since(began))
				}
			})
		}
		code, text := h.http(m, http.MethodPut, "/v1/session/renew/"+session.ID, "", "")
		if code != http.StatusInternalServerError || time.Since(began) > 3*time.Second {
			h.t.Errorf("a session's renewal got %d %s after %v", code, text, time.Since(began))
		}
		time.Sleep(10 * time.Second)
		later := time.Now()
		if code, _ := h.http(m, http.MethodPut, "/v1/session/renew/"+session.ID, "", ""); code != http.StatusInternalServerError || time.Since(later) > 200*time.Millisecond {
			h.t.Errorf("a node that has long been cut off answers %d after %v", code, time.Since(later))
		}
		later = time.Now()
		stream, err := api.LeaseKeepAlive(h.ctx)
		h.must(err)
		h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		if _, err := stream.Recv(); status.Code(err) != codes.Unavailable || time.Since(later) > 200*time.Millisecond {
			h.t.Errorf("a node that has long been cut off answers a renewal with %v after %v", err, time.Since(later))
		}
	})
}

// etcd's Go client may pick the same node again, and has no time for a second wait there.
func TestHolderThatComesBackToAFailingNodeIsSentAwayAtOnce(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		api := pb.NewLeaseClient(h.etcd(roles[1]))
		_, err := api.LeaseGrant(h.ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 8})
		h.must(err)
		renew := func() (codes.Code, time.Duration) {
			began := time.Now()
			stream, err := api.LeaseKeepAlive(h.ctx)
			h.must(err)
			h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
			_, err = stream.Recv()
			return status.Code(err), time.Since(began)
		}
		time.Sleep(100 * time.Millisecond)
		heal := h.net.Refuse(roles[1].ip, roles[0].ip)
		time.Sleep(100 * time.Millisecond)
		if code, took := renew(); code != codes.Unavailable || took < 2*time.Second {
			h.t.Errorf("the first renewal got %v after %v", code, took)
		}
		if code, took := renew(); code != codes.Unavailable || took > 200*time.Millisecond {
			h.t.Errorf("the second renewal got %v after %v", code, took)
		}
		heal()
		time.Sleep(500 * time.Millisecond)
		if code, _ := renew(); code != codes.OK {
			h.t.Errorf("with a leader, a renewal got %v", code)
		}
		time.AfterFunc(time.Second, h.net.Refuse(roles[1].ip, roles[0].ip))
		time.Sleep(100 * time.Millisecond)
		if code, took := renew(); code != codes.OK {
			h.t.Errorf("in the next short outage, a renewal got %v after %v", code, took)
		}
	})
}

// slowSegments restarts the rack. Each sync of a segment then takes that long on the machine that
// the result points to.
func (r *rack) slowSegments(each time.Duration) *atomic.Pointer[rackMachine] {
	var slow atomic.Pointer[rackMachine]
	r.kill(r.machines...)
	for _, m := range r.machines {
		m.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") && slow.Load() == m {
				time.Sleep(each)
			}
			return nil
		}
	}
	r.start(r.machines...)
	r.awaitWhole()
	return &slow
}

// The deposed leader learns of the next one before it learns the fate of the renewals.
func TestRenewalWhoseClientHasLeftIsNotPassedOn(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		slow := r.slowSegments(60 * time.Millisecond)
		roles := r.roles()
		old, next := roles[0], roles[1]
		lease := old.do("LEASE GRANT 15000")
		old.do("SET up 1 LEASE " + lease)
		old.do("SET lock me PX 5000")
		var conns []net.Conn
		for range 2 {
			conn, err := r.client.Dial(r.t.Context(), old.ip.String()+":7379")
			if err != nil {
				r.t.Fatal(err)
			}
			conns = append(conns, conn)
		}
		heal := (&holding{rack: r}).cut(old, false)
		slow.Store(old)
		for i, renewal := range []string{"SET lock me IFEQ me PX 5000", "LEASE RENEW " + lease} {
			if _, err := io.WriteString(conns[i], renewal+"\r\n"); err != nil {
				r.t.Fatal(err)
			}
			time.AfterFunc(time.Second, func() { _ = conns[i].Close() })
		}
		time.Sleep(3 * time.Second)
		if got := next.do("SET lock me IFEQ me PX 600000"); got != "+OK" {
			r.t.Fatalf("the extension got %q", got)
		}
		time.Sleep(7 * time.Second)
		heal()
		time.Sleep(10 * time.Second)
		if got := next.do("SET lock other NX"); got == "+OK" {
			r.t.Error("a rival got a lock of ten minutes after 17 seconds")
		}
		if got := next.do("EXISTS up"); got != ":0" {
			r.t.Error("a lease of 15 seconds exists 19 seconds after its holder's death")
		}
	})
}

func TestRenewalAtALeaderWhoseDiskBecomesSlowGoesToTheNextLeader(t *testing.T) {
	t.Parallel()
	for _, renewal := range []string{"LEASE RENEW %s", "SET lock %[1]s IFEQ %[1]s PX 10000"} {
		withRack(t, 3, nil, func(r *rack) {
			slow := r.slowSegments(5 * time.Second)
			leader := r.leader()
			id := leader.do("LEASE GRANT 10000")
			leader.do("SET lock " + id + " PX 10000")
			slow.Store(leader)
			defer slow.Store(nil)
			began := time.Now()
			if got := leader.do(fmt.Sprintf(renewal, id)); got != ":10000" && got != "+OK" || time.Since(began) > 5*time.Second {
				r.t.Errorf("the renewal %q got %q after %v", renewal, got, time.Since(began))
			}
		})
	}
}

// The renewal arrives before any node knows of the slow disks, and waits for two syncs.
func TestConsulSessionIsRenewedAtAFollowerWhenAllDisksBecomeSlow(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		var slow atomic.Bool
		h.kill(h.machines...)
		for _, m := range h.machines {
			m.hook = func(op simdisk.Op) *simdisk.Fault {
				if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") && slow.Load() {
					time.Sleep(3900 * time.Millisecond)
				}
				return nil
			}
		}
		h.start(h.machines...)
		h.awaitWhole()
		h.moveApart(40 * time.Millisecond)
		roles := h.roles()
		var session struct{ ID string }
		_, created := h.http(roles[1], http.MethodPut, "/v1/session/create", `{"TTL": "16s"}`, "")
		h.must(json.Unmarshal([]byte(created), &session))
		time.Sleep(8 * time.Second)
		slow.Store(true)
		defer slow.Store(false)
		written := make(chan string)
		go func() { written <- roles[0].do("SET other v") }()
		time.Sleep(10 * time.Millisecond)
		if code, text := h.http(roles[1], http.MethodPut, "/v1/session/renew/"+session.ID, "", ""); code != http.StatusOK {
			h.t.Errorf("the renewal got %d %s", code, text)
		}
		<-written
	})
}

func TestUserWhoLosesTheRightToItsKeysLosesItsLeases(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		m.do("ACL SETUSER app on >secret +@all +etcd ~app/* ~mine/*")
		db, err := client.New(client.Options{Addrs: []string{m.ip.String()}, Dialer: h.client.DialContext, Username: "app", Password: "secret"})
		h.must(err)
		defer db.Close()
		id, err := db.Do(h.ctx, "LEASE", "GRANT", 60_000)
		h.must(err)
		_, err = db.Do(h.ctx, "SET", "app/leader", "me", "LEASE", id)
		h.must(err)
		m.do(fmt.Sprintf("SET foreign 1 LEASE %s", id))
		_, err = db.Do(h.ctx, "LEASE", "RENEW", id)
		h.must(err) // the key of another user does no harm

		conn := h.etcd(m)
		login, err := pb.NewAuthClient(conn).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
		h.must(err)
		ctx, api := metadata.AppendToOutgoingContext(h.ctx, rpctypes.TokenFieldNameGRPC, login.Token), pb.NewLeaseClient(conn)
		for i, key := range []string{"app/leader", "mine/leader"} {
			_, err = api.LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(i + 1), TTL: 60})
			h.must(err)
			_, err = pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte(key), Lease: int64(i + 1)})
			h.must(err)
		}
		stream, err := api.LeaseKeepAlive(ctx)
		h.must(err)
		renew := func(id int64) int64 {
			h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: id}))
			answer, err := stream.Recv()
			h.must(err)
			return answer.TTL
		}
		before := renew(1)
		m.do("ACL SETUSER app resetkeys %R~app/* ~mine/*")
		time.Sleep(time.Second)
		h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		kept := renew(2)
		if lost, err := stream.Recv(); before != 60 || kept != 60 || status.Code(err) != codes.PermissionDenied {
			h.t.Errorf("the times to live are %d with the right, and %d for another lease; without the right: %v, %v", before, kept, lost, err)
		}
		if _, err := api.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1}); status.Code(err) != codes.PermissionDenied {
			h.t.Errorf("etcd's revocation: %v", err)
		}
		for _, verb := range []string{"RENEW", "REVOKE"} {
			if _, err := db.Do(h.ctx, "LEASE", verb, id); err == nil || !strings.Contains(err.Error(), "NOPERM") {
				h.t.Errorf("LEASE %s: %v", verb, err)
			}
		}
	})
}

func TestWatchesOutliveALongOutage(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		db, roles := h.sdk(), h.roles()
		var all sync.WaitGroup
		watch := func(want string, opts ...client.WatchOption) {
			all.Go(func() {
				got := ""
				for changes, err := range db.Watch(h.ctx, "w/", opts...) {
					for _, e := range changes.Events {
						got += string(e.Value)
					}
					if err != nil || strings.HasSuffix(got, "c") {
						if err != nil || got != want {
							h.t.Errorf("a watch got %q, want %q: %v", got, want, err)
						}
						return
					}
				}
			})
			time.Sleep(time.Second)
		}
		watch("ac")
		h.set("w/1", "a")
		h.kill(roles[0], roles[1])
		watch("c") // these two begin in the outage
		watch("ac", client.WithExisting())
		// After any other status, a browser would not connect again.
		if code, text := h.http(roles[2], http.MethodGet, "/v1/changes/w/?after=1", "", "text/event-stream"); code != http.StatusOK {
			h.t.Errorf("a stream of events got %d %s", code, text)
		}
		time.Sleep(70 * time.Second)
		h.start(roles[0], roles[1])
		h.awaitWhole()
		time.Sleep(10 * time.Second)
		h.set("w/2", "c")
		all.Wait()
	})
}

func TestMajorityServesAfterARestartBesideALongerLogThatCannotCall(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		heal := h.cut(roles[0], false)
		go roles[0].do("SET alone 1")
		time.Sleep(200 * time.Millisecond)
		h.kill(roles...)
		heal()
		for _, follower := range roles[1:] {
			h.net.Refuse(roles[0].ip, follower.ip)
		}
		h.start(roles...)
		time.Sleep(time.Second)
		if reply := roles[1].do("SET k v"); reply != "+OK" {
			h.t.Errorf("the majority does not serve: %s", reply)
		}
	})
}

func TestLeaderThatNobodyCanCallHandsOver(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		for _, follower := range roles[1:] {
			h.net.Refuse(follower.ip, roles[0].ip)
			h.net.Reset(follower.ip, roles[0].ip)
		}
		if reply := roles[1].do("SET k v"); reply != "+OK" {
			h.t.Errorf("the majority does not serve: %s", reply)
		}
	})
}

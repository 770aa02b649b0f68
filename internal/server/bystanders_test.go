package server

// What other clients and operators do must cost no holder its lease, and no watcher its watch.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/api/etcd/lockpb"
)

func TestConsulSessionIsRenewedDuringAPause(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m := h.roles()[1]
		var session struct{ ID string }
		_, created := h.http(m, http.MethodPut, "/v1/session/create", `{"TTL": "10s"}`, "")
		h.must(json.Unmarshal([]byte(created), &session))
		m.do("CLIENT PAUSE 25000")
		began := time.Now()
		code, text := h.http(m, http.MethodPut, "/v1/session/renew/"+session.ID, "", "")
		if code != http.StatusOK || time.Since(began) > time.Second {
			h.t.Errorf("the renewal got %d %s after %v", code, text, time.Since(began))
		}
	})
}

func TestLeaseOfAKilledHolderEndsBeforeItsScript(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		for _, m := range h.roles()[:2] {
			id := m.do("LEASE GRANT 1000")
			m.do("SET up 1 LEASE " + id)
			conn, err := h.client.Dial(h.ctx, m.ip.String()+":7379")
			h.must(err)
			fmt.Fprintf(conn, "%s\r\n", script(""))
			time.Sleep(300 * time.Millisecond)
			fmt.Fprintf(conn, "*3\r\n$5\r\nLEASE\r\n$5\r\nRENEW\r\n$36\r\n%s\r\n", id)
			time.Sleep(100 * time.Millisecond)
			_ = conn.Close()
			time.Sleep(2 * time.Second)
			if reply := m.do("EXISTS up"); !strings.HasSuffix(reply, "0") {
				h.t.Errorf("at %s, the key outlives its holder by twice the lease's time: %s", m.name, reply)
			}
			m.do("SET hot 1")       // waits for the script
			time.Sleep(time.Second) // a node that stops beside a forwarded write would hold virtual time
		}
	})
}

// etcd's library for Go closes its watches for good after any code but Unavailable and Internal.
func TestWatcherMovesOnFromANodeThatOthersHaveFilled(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		m, ctx := h.leader(), metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6")
		key := make([]byte, 60_000) // a few hundred such watches fill the node
		open := func(api pb.WatchClient) error {
			stream, err := api.Watch(ctx)
			h.must(err)
			_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: key, StartRevision: 1}}})
			_, err = stream.Recv()
			return err
		}
		greedy := pb.NewWatchClient(h.etcd(m))
		err := open(greedy)
		for i := 0; err == nil && i < 1000; i++ {
			err = open(greedy)
		}
		if status.Code(err) != codes.ResourceExhausted {
			h.t.Errorf("the client that has filled the node: %v", err)
		}
		other := pb.NewWatchClient(h.etcd(m))
		err = open(other)
		for i := 0; err == nil && i < 50; i++ { // the last requests of the greedy one may have given room back
			err = open(other)
		}
		if status.Code(err) != codes.Unavailable {
			h.t.Errorf("another client: %v", err)
		}
	})
}

// Watch 1 begins in the revision of a write to its key, which etcd's library would repeat elsewhere.
// An earlier outage does not shorten its stay.
func TestWatchesStayAtACutOffNodeOnlyWhileOneOfThemWouldRepeat(t *testing.T) {
	t.Parallel()
	for _, lives := range []time.Duration{10 * time.Second, time.Hour} {
		withHolding(t, func(h *holding) {
			m, ctx := h.roles()[1], metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6")
			conn := h.etcd(m)
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("written")})
			h.must(err)
			stream, err := pb.NewWatchClient(conn).Watch(ctx)
			h.must(err)
			for _, key := range []string{"other", "written"} {
				h.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte(key)}}}))
				_, err = stream.Recv()
				h.must(err)
			}
			time.AfterFunc(8*time.Second, h.cut(m, false))
			time.Sleep(40 * time.Second)
			defer h.cut(m, false)()
			began := time.Now()
			defer time.AfterFunc(lives, func() {
				_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: 1}}})
			}).Stop()
			for err == nil {
				_, err = stream.Recv()
			}
			took, want := time.Since(began), min(lives, time.Minute)
			if status.Code(err) != codes.Unavailable || took < want || took > want+6*time.Second {
				h.t.Errorf("beside a watch of %v, the stream has stayed for %v: %v", lives, took, err)
			}
		})
	}
}

// etcd's library would open the watch again in the revision of its creation, unless a notice of
// progress comes first.
func TestWatchThatLeavesALaggingNodeRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	for _, lacksIt := range []bool{false, true} {
		withHolding(t, func(h *holding) {
			slow := h.slowSegments(9 * time.Second)
			roles, ctx := h.roles(), metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6")
			if lacksIt {
				slow.Store(roles[1])
			}
			conn := h.etcd(roles[1])
			put, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("written")})
			h.must(err)
			stream, resume := h.watchWritten(ctx, conn)
			slow.Store(roles[1])
			go h.keepWriting(roles[0])
			if resume, _ := readToEnd(stream, resume); resume != put.Header.Revision+1 {
				h.t.Errorf("a watch that began after revision %d resumes with %d", put.Header.Revision, resume)
			}
			slow.Store(nil)
		})
	}
}

func TestWatchThatBeginsAtANodeThatHasLongLaggedRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		slow := h.slowSegments(9 * time.Second)
		defer slow.Store(nil)
		roles, ctx := h.roles(), metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6")
		conn := h.etcd(roles[1])
		put, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("written")})
		h.must(err)
		slow.Store(roles[1])
		go h.keepWriting(roles[0])
		for i := range 3 { // the first watch lasts until the node has lagged for 15 s
			stream, resume := h.watchWritten(ctx, conn)
			if resume, _ := readToEnd(stream, resume); resume != put.Header.Revision+1 {
				h.t.Errorf("watch %d began after revision %d, and resumes with %d", i, put.Header.Revision, resume)
			}
		}
	})
}

func TestWatchOfANodeThatLeavesRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	for _, removed := range []bool{false, true} {
		withHolding(t, func(h *holding) {
			roles, ctx := h.roles(), metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6")
			conn := h.etcd(roles[1])
			put, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("written")})
			h.must(err)
			stream, resume := h.watchWritten(ctx, conn)
			if removed {
				h.remove(roles[1])
			} else {
				roles[1].stop()
			}
			if resume, _ := readToEnd(stream, resume); resume != put.Header.Revision+1 {
				h.t.Errorf("removed %t: a watch that began after revision %d resumes with %d", removed, put.Header.Revision, resume)
			}
		})
	}
}

// The stream logs in again before its event, because the users have changed. Failed logins from the
// same address make that slow, and the node is removed meanwhile.
func TestWatchWhoseNodeIsRemovedDuringADeliveryMissesNoEvent(t *testing.T) {
	t.Parallel()
	for offset := 50 * time.Millisecond; offset < 500*time.Millisecond; offset += 125 * time.Millisecond {
		withHolding(t, func(h *holding) {
			roles := h.roles()
			roles[0].do("ACL SETUSER app on >secret +@all +etcd ~*")
			conn, kv := h.etcd(roles[1]), pb.NewKVClient(h.etcd(roles[0]))
			login, err := pb.NewAuthClient(conn).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
			h.must(err)
			ctx := metadata.AppendToOutgoingContext(h.ctx, rpctypes.MetadataClientAPIVersionKey, "3.6", rpctypes.TokenFieldNameGRPC, login.Token)
			_, err = kv.Put(ctx, &pb.PutRequest{Key: []byte("written")})
			h.must(err)
			stream, resume := h.watchWritten(ctx, conn)
			for range 6 {
				roles[1].do("AUTH app old")
			}
			time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second + offset)))
			roles[0].do("ACL SETUSER other on")
			put, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("written")})
			h.must(err)
			h.remove(roles[1])
			if resume, events := readToEnd(stream, resume); events == 0 && resume > put.Header.Revision {
				h.t.Errorf("the watch never got revision %d, and resumes with %d", put.Header.Revision, resume)
			}
		})
	}
}

func (h *holding) remove(m *rackMachine) {
	if reply := h.leader().do("RAFTCASK REMOVE " + m.name); strings.HasPrefix(reply, "-") {
		h.t.Fatal(reply)
	}
}

// watchWritten watches the key "written". etcd's library would resume the watch at that revision.
func (h *holding) watchWritten(ctx context.Context, conn *grpc.ClientConn) (_ pb.Watch_WatchClient, resume int64) {
	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	h.must(err)
	h.must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("written")}}}))
	created, err := stream.Recv()
	h.must(err)
	return stream, created.Header.Revision
}

// readToEnd returns the revision at which etcd's library would resume a watch after its end.
func readToEnd(stream pb.Watch_WatchClient, resume int64) (_ int64, events int) {
	for got, err := stream.Recv(); err == nil; got, err = stream.Recv() {
		resume, events = got.Header.Revision+1, events+len(got.Events)
	}
	return resume, events
}

func TestLockPassesToAWaiterWhoseNodeLags(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		slow := h.slowSegments(8 * time.Second)
		roles := h.roles()
		lock := func(m *rackMachine) (key []byte) {
			granted := lockpb.New("LockResponse")
			if err := h.etcd(m).Invoke(h.ctx, "/v3lockpb.Lock/Lock", lockpb.New("LockRequest").With("name", []byte("job")), granted); err != nil {
				h.t.Errorf("the lock at %s: %v", m.name, err)
			}
			return granted.Bytes("key")
		}
		holder, kv := lock(roles[0]), pb.NewKVClient(h.etcd(roles[0]))
		time.AfterFunc(time.Second, func() {
			slow.Store(roles[1])
			roles[0].do("SET behind 1")
		})
		const holds = 6 * time.Second
		time.AfterFunc(holds, func() { _, _ = kv.DeleteRange(h.ctx, &pb.DeleteRangeRequest{Key: holder}) })
		began := time.Now()
		lock(roles[1])
		if took := time.Since(began); took < holds || took > holds+4*time.Second {
			h.t.Errorf("a lock that was held for %v has passed after %v", holds, took)
		}
	})
}

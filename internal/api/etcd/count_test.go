package etcd

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// walkedData is the data of all nodes. It counts the keys at which walks look.
type walkedData struct {
	*commandtest.Memory
	walked int
}

func (d *walkedData) Walk(prefix, from []byte, visit func([]byte, command.Meta) command.Step) (uint64, [][]byte, error) {
	return d.Memory.Walk(prefix, from, func(key []byte, m command.Meta) command.Step {
		d.walked++
		return visit(key, m)
	})
}

func (d *walkedData) run(t *testing.T, r *mvcc.Request) mvcc.Result {
	result, err := mvcc.Run(command.EtcdRecords(d), r, "")
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// put writes the keys 0, step, 2*step … below n, each of them step times.
func (d *walkedData) put(t *testing.T, n, step int) (revision int64) {
	for i := range n {
		revision = d.run(t, &mvcc.Request{Verb: mvcc.Put, Span: mvcc.Span{Key: fmt.Appendf(nil, "k%04d", i/step*step)}}).Revision
	}
	return revision
}

type listingStore struct {
	fakeUsers
	data *walkedData
}

func (listingStore) UsersKnown(context.Context) bool { return true }

func (s listingStore) Exec(_ context.Context, calls []command.Call) (replies []command.Reply) {
	for _, call := range calls {
		replies = append(replies, call.Run(s.data, nil))
	}
	return replies
}

func (s listingStore) ExecStale(ctx context.Context, calls []command.Call, _ time.Duration) ([]command.Reply, time.Duration, bool) {
	return s.Exec(ctx, calls), 0, true
}

type listingHistory struct {
	fakeHistory
	data *walkedData
}

func (h *listingHistory) Written(revision int64) uint64 {
	return mvcc.Written(command.EtcdRecords(h.data), revision)
}

func newListingNode(t *testing.T, data *walkedData) *Server {
	s := newRig(t).server
	store := listingStore{fakeUsers{users: acl.New("")}, data}
	s.cfg.Dispatcher = dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: store})
	s.cfg.History = &listingHistory{fakeHistory{revision: 1 << 40}, data}
	return s
}

// pageWire has one request, and joins the answers.
type pageWire struct {
	request *pb.RangeRequest
	answer  pb.RangeResponse
}

func (w *pageWire) receive(m proto.Message) (int, error) {
	proto.Merge(m, w.request)
	return 0, nil
}

func (w *pageWire) send(m proto.Message) error {
	switch m := m.(type) {
	case *pb.RangeStreamResponse:
		proto.Merge(&w.answer, m.RangeResponse)
	case *spliced:
		proto.Merge(&w.answer, m.Message)
		return proto.UnmarshalOptions{Merge: true}.Unmarshal(m.chunks.Materialize(), &w.answer)
	}
	return nil
}

// askPage sends a range on a new connection.
func askPage(t *testing.T, s *Server, serve func(*call) error, r *pb.RangeRequest) *pb.RangeResponse {
	owner := s.cfg.Dispatcher.NewClient(t.Context(), dispatch.Origin{Addr: &net.TCPAddr{}, Local: true})
	defer owner.Close()
	w := &pageWire{request: r}
	err := serve(&call{server: s, conn: &conn{server: s, owner: owner}, ctx: t.Context(), wire: w, session: &session{client: owner}})
	if err != nil {
		t.Fatal(err)
	}
	return &w.answer
}

func TestListTakesLinearTimeHoweverItsPagesAreSpread(t *testing.T) {
	const keys, limit = 600, 10
	dice := rand.New(rand.NewPCG(1, 2))
	data := &walkedData{Memory: commandtest.New()}
	revision := data.put(t, keys, 1)
	for method, serve := range map[string]func(*call) error{"Range": (*call).rangeOf, "RangeStream": (*call).rangeStream} {
		for spread, nodeOf := range map[string]func(page int) int{
			"one node":    func(int) int { return 0 },
			"round robin": func(page int) int { return page % 3 },
			"at random":   func(int) int { return dice.IntN(3) },
		} {
			for _, at := range []int64{revision, 0} {
				nodes := []*Server{newListingNode(t, data), newListingNode(t, data), newListingNode(t, data)}
				data.walked = 0
				r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: limit, Revision: at}
				for page := range keys / limit {
					got := askPage(t, nodes[nodeOf(page)], serve, r)
					if left := int64(keys - page*limit); got.Count != left || got.More != (left > limit) || len(got.Kvs) != limit {
						t.Fatalf("%s, %s: page %d has %d of %d keys, and more: %v", method, spread, page, len(got.Kvs), got.Count, got.More)
					}
					r.Key = append(got.Kvs[limit-1].Key, 0)
				}
				if data.walked > 8*keys { // each node passes the list twice; without bookmarks it is 30 times
					t.Errorf("%s, %s, revision %d: the nodes have looked at %d keys", method, spread, at, data.walked)
				}
			}
		}
	}
}

func TestPageCountsRightAfterAnyOtherPages(t *testing.T) {
	const keys = 60
	dice := rand.New(rand.NewPCG(3, 4))
	data := &walkedData{Memory: commandtest.New()}
	node, first := newListingNode(t, data), data.put(t, keys, 1)
	data.run(t, &mvcc.Request{Verb: mvcc.Delete, Span: mvcc.Span{Key: []byte("k0020"), End: []byte("k0030")}})
	for range 1000 {
		r := &pb.RangeRequest{
			Key: fmt.Appendf(nil, "k%04d%s", dice.IntN(keys), "\x00"[dice.IntN(2):]), RangeEnd: []byte([]string{"k0045", "l", "\x00"}[dice.IntN(3)]),
			Limit: 1 + dice.Int64N(20), Revision: []int64{0, first, first - 9, first + 1}[dice.IntN(4)],
		}
		want := data.run(t, new(rangeRequest(r)))
		if got := askPage(t, node, (*call).rangeStream, r); got.Count != want.Count || got.More != want.More {
			t.Fatalf("%v: %d keys, and more: %v; want %d, %v", r, got.Count, got.More, want.Count, want.More)
		}
	}
}

func TestPageCountsRightAfterAnImportHasReusedItsRevision(t *testing.T) {
	data := &walkedData{Memory: commandtest.New()}
	node := newListingNode(t, data)
	r := &pb.RangeRequest{Key: []byte("k"), RangeEnd: []byte("l"), Limit: 1, Revision: data.put(t, 10, 1)}
	askPage(t, node, (*call).rangeStream, r)
	data.Memory = commandtest.New()
	if err := data.Put([]byte("an earlier entry"), nil, 0); err != nil {
		t.Fatal(err)
	}
	r.Key = []byte("k0000\x00")
	if revision := data.put(t, 10, 2); revision != r.Revision {
		t.Fatalf("the revision is %d, want %d", revision, r.Revision)
	}
	if got := askPage(t, node, (*call).rangeStream, r); got.Count != 4 {
		t.Errorf("the page counts %d keys, want 4", got.Count)
	}
}

func TestBookmarksTakeBoundedMemory(t *testing.T) {
	var m bookmarks
	key := func(i int) []byte { return fmt.Appendf(nil, "%01000d", i) }
	for i := range 3000 {
		m.add(&bookmark{key: key(i), left: int64(i)})
	}
	if len(m.sorted) > maxBookmarkBytes/1000 || len(m.byAge) != len(m.sorted) {
		t.Errorf("%d and %d bookmarks are left", len(m.sorted), len(m.byAge))
	}
	if old, last := m.before(listName{}, key(5)), m.before(listName{}, key(9999)); old != nil || last.left != 2999 {
		t.Errorf("the oldest is %v, and the newest %d", old, last.left)
	}
}

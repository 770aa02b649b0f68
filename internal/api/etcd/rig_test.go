package etcd

import (
	"fmt"
	"log/slog"
	"net"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// rig is a port without sockets and goroutines. A test takes each step of the tail and the streams
// itself, so it decides which events come in one batch.
type rig struct {
	t       *testing.T
	server  *Server
	history *fakeHistory
}

func newRig(t *testing.T) *rig {
	log, history := slog.New(slog.DiscardHandler), &fakeHistory{revision: 1, keys: map[string]mvcc.KeyValue{}}
	d := dispatch.New(dispatch.Config{Logger: log}, dispatchtest.Backend{Store: fakeUsers{users: acl.New("")}})
	s := &Server{
		cfg: Config{Dispatcher: d, History: history, Cluster: fakeCluster{}, MostRequestBytes: DefaultMaxRequestBytes},
		log: log, pool: newPool(), tail: newTail(history, log), ctx: t.Context(),
	}
	s.SetLimits(DefaultMaxRequestBytes, DefaultMaxTxnOps)
	s.metrics, s.contact = newMetrics(s), newContact(s)
	return &rig{t, s, history}
}

type fakeUsers struct {
	dispatchtest.Store
	users *acl.Users
}

func (f fakeUsers) Users() *acl.Users { return f.users }

type fakeCluster struct{ Cluster }

func (fakeCluster) Identity() (clusterID, nodeID string, term uint64) { return "cluster", "node", 1 }

// fakeHistory has one event in each revision from 2 on.
type fakeHistory struct {
	History
	revision int64
	keys     map[string]mvcc.KeyValue
	events   []mvcc.Event
	reads    int // of events
}

func (h *fakeHistory) State() (mvcc.State, bool)   { return mvcc.State{Revision: h.revision}, true }
func (h *fakeHistory) Hold(int64) (release func()) { return func() {} }

func (h *fakeHistory) Events(from mvcc.Place) (mvcc.Events, error) {
	list := h.events[max(from.Revision-2, 0):]
	h.reads += len(list)
	return mvcc.Events{List: list, Next: mvcc.Place{Revision: h.revision + 1}}, nil
}

// put adds a revision. An empty value deletes the key.
func (h *fakeHistory) put(key, value string) {
	h.revision++
	previous := h.keys[key]
	kv := mvcc.KeyValue{Key: []byte(key), Mod: h.revision}
	if value != "" {
		kv.Value, kv.Version = []byte(value), previous.Version+1
	}
	h.keys[key], h.events = kv, append(h.events, mvcc.Event{KeyValue: kv, Previous: previous})
}

// follow lets the tail take all new events as one batch.
func (r *rig) follow() {
	if err := r.server.tail.catchUp(); err != nil {
		r.t.Fatal(err)
	}
}

// client is a stream, and the wire that takes its responses.
type client struct {
	*stream
	t   *testing.T
	got []*pb.WatchResponse
}

func (r *rig) newClient() *client {
	owner := r.server.cfg.Dispatcher.NewClient(r.t.Context(), dispatch.Origin{Addr: &net.TCPAddr{}})
	r.t.Cleanup(owner.Close)
	c := &client{t: r.t}
	c.stream = &stream{
		call: &call{server: r.server, conn: &conn{server: r.server, owner: owner}, ctx: r.t.Context(), wire: c, session: &session{client: owner}},
		sub:  r.server.tail.subscribe(), watches: map[int64]*watch{},
	}
	return c
}

func (c *client) receive(proto.Message) (int, error) { panic("a test adds its watches itself") }

func (c *client) send(m proto.Message) error {
	data, err := c.conn.encode(m)
	if err != nil {
		return err
	}
	defer data.Free()
	response := &pb.WatchResponse{}
	c.got = append(c.got, response)
	return proto.Unmarshal(data.Materialize(), response)
}

// begin adds a copy of a watch, with the next id.
func (c *client) begin(w watch) *watch {
	w.id, w.start = int64(len(c.watches)), w.next
	if err := c.add(&w); err != nil {
		c.t.Fatal(err)
	}
	return &w
}

// step sends one batch.
func (c *client) step() {
	if _, err := c.advance(); err != nil {
		c.t.Fatal(err)
	}
}

// events returns what a watch has got, such as "3 a=2 after 1" for a put with its previous value.
func (c *client) events(w *watch) (list []string) {
	for _, r := range c.got {
		for _, e := range r.Events {
			text := fmt.Sprintf("%d %s=%.5s", e.Kv.ModRevision, e.Kv.Key, e.Kv.Value)
			if e.PrevKv != nil {
				text += fmt.Sprintf(" after %.5s", e.PrevKv.Value)
			}
			if r.WatchId == w.id {
				list = append(list, text)
			}
		}
	}
	return list
}

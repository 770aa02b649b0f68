package etcd

import (
	"cmp"
	"context"
	"hash/crc32"
	"hash/fnv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Cluster is what a node knows about itself and the others.
type Cluster interface {
	// Identity must be fast, because each response has it.
	Identity() (clusterID, nodeID string, term uint64)
	// Leader returns the id of the leader, or "" if the node knows none. It must be fast.
	Leader() string
	// Removed reports whether the node was removed from its cluster.
	Removed() bool
	Status(ctx context.Context) Status
	Peers() []Peer
	Members(ctx context.Context) []Member
	// Serves reports whether the node can answer a linearizable read now.
	Serves(ctx context.Context) bool
}

// Status describes a node.
type Status struct {
	Leader                 string // its id; empty if none is known
	Commit, Applied        uint64
	DiskBytes              int64
	QuotaBytes             int64 // DiskBytes when the file system is full; 0 if that is not known
	Full, Damaged, Learner bool
	Syncs                  Histogram
}

// Histogram counts how long something took.
type Histogram struct {
	Count   uint64
	Seconds float64
	Buckets map[float64]uint64 // for a bound in seconds, the count up to it
}

// Peer is how this node reaches another one.
type Peer struct {
	ID                       string
	Unanswered               uint64
	SentBytes, ReceivedBytes uint64
	RoundTrips               Histogram
}

// Member is a node of the cluster.
type Member struct {
	ID, Name, PeerURL string
	// PlainURL is for clients without TLS, and SecureURL for those with it. Each is empty if the
	// node does not serve such clients.
	PlainURL, SecureURL string
	Learner             bool
}

// number returns the number by which etcd's API knows a node or a cluster, or 0 for none.
func number(id string) uint64 {
	if id == "" {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(id)) // never fails
	return h.Sum64()
}

func (c *call) header(revision int64) *pb.ResponseHeader {
	c.server.contact.tell(revision)
	cluster, node, term := c.server.cfg.Cluster.Identity()
	return &pb.ResponseHeader{ClusterId: number(cluster), MemberId: number(node), Revision: revision, RaftTerm: term}
}

// localHeader has the revision of this node's data, unless the node has told a later one.
func (c *call) localHeader() *pb.ResponseHeader {
	state, _ := c.server.cfg.History.State()
	return c.header(max(state.Revision, c.server.contact.told.Load()))
}

// memberList needs no login, because Patroni and others ask for the nodes before they log in. Such
// a client learns only where it could.
func (c *call) memberList(*pb.MemberListRequest) (*pb.MemberListResponse, error) {
	known := c.logIn() == nil && c.may(&mvcc.Request{Verb: mvcc.Status})
	out := &pb.MemberListResponse{Header: c.header(0)}
	for _, m := range c.server.cfg.Cluster.Members(c.ctx) {
		member := &pb.Member{ID: number(m.ID), Name: m.Name, IsLearner: m.Learner}
		url := m.PlainURL
		if c.conn.secure {
			url = m.SecureURL
		}
		if url != "" {
			member.ClientURLs = []string{url}
		}
		if known {
			member.PeerURLs = []string{m.PeerURL}
		}
		out.Members = append(out.Members, member)
	}
	return out, nil
}

// status calls all bytes used, because tools defragment a member that has unused ones.
func (c *call) status(*pb.StatusRequest) (*pb.StatusResponse, error) {
	s, header := c.server.cfg.Cluster.Status(c.ctx), c.localHeader()
	out := &pb.StatusResponse{
		Header: header, Version: Version, StorageVersion: Version, DowngradeInfo: &pb.DowngradeInfo{}, Leader: number(s.Leader), IsLearner: s.Learner,
		RaftIndex: s.Commit, RaftAppliedIndex: s.Applied, RaftTerm: header.RaftTerm, DbSize: s.DiskBytes, DbSizeInUse: s.DiskBytes, DbSizeQuota: s.QuotaBytes,
	}
	if s.Leader == "" {
		out.Errors = append(out.Errors, rpctypes.ErrNoLeader.Error())
	}
	if s.Full {
		out.Errors = append(out.Errors, rpctypes.ErrNoSpace.Error())
	}
	return out, nil
}

// alarm shows NOSPACE while this node's disk is full, and CORRUPT while it has damage. Both end
// with their cause, so there is nothing to disarm.
func (c *call) alarm(r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action != pb.AlarmRequest_GET && !c.mayMaintain() {
		return nil, rpctypes.ErrGRPCPermissionDenied
	}
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, notOffered(`to stop writes, use "raftcask do CLIENT PAUSE"`)
	}
	out, s := &pb.AlarmResponse{Header: c.localHeader()}, c.server.cfg.Cluster.Status(c.ctx)
	show := func(kind pb.AlarmType, active bool) {
		if active && r.Action == pb.AlarmRequest_GET && (r.Alarm == pb.AlarmType_NONE || r.Alarm == kind) {
			out.Alarms = append(out.Alarms, &pb.AlarmMember{MemberID: out.Header.MemberId, Alarm: kind})
		}
	}
	show(pb.AlarmType_NOSPACE, s.Full)
	show(pb.AlarmType_CORRUPT, s.Damaged)
	return out, nil
}

// defragment has nothing to do, because merges give space back all the time.
func (c *call) defragment(*pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if !c.mayMaintain() {
		return nil, rpctypes.ErrGRPCPermissionDenied
	}
	return &pb.DefragmentResponse{Header: c.localHeader()}, nil
}

// mayMaintain is for calls that etcd leaves to root, and that change nothing here.
func (c *call) mayMaintain() bool {
	return !c.session.client.Etcd().Enabled() || c.may(&mvcc.Request{Verb: mvcc.Compact})
}

// mayAdminister reports whether the user may run a subcommand of RAFTCASK through this port.
func (c *call) mayAdminister(subcommand string) bool {
	client := c.session.client
	return client.May(arguments("RAFTCASK", subcommand)) && !client.Etcd().Bans(client.User())
}

// moveLeader must be sent to the leader, as in etcd.
func (c *call) moveLeader(r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	cluster := c.server.cfg.Cluster
	switch _, self, _ := cluster.Identity(); {
	case !c.mayAdminister("TRANSFER"):
		return nil, rpctypes.ErrGRPCPermissionDenied
	case cluster.Leader() != self:
		return nil, rpctypes.ErrGRPCNotLeader
	case r.TargetID == number(self):
		return &pb.MoveLeaderResponse{Header: c.localHeader()}, nil
	}
	for _, m := range cluster.Members(c.ctx) {
		if number(m.ID) != r.TargetID || m.Learner {
			continue
		}
		reply, err := c.command(linearizable, arguments("RAFTCASK", "TRANSFER", m.ID))
		switch {
		case err != nil || !reply.IsErr():
		case reply.Outcome() == command.OutcomeFailed:
			err = status.Error(codes.FailedPrecondition, "raftcask: "+reply.Message())
		default:
			err = errorOf(&reply)
		}
		return &pb.MoveLeaderResponse{Header: c.localHeader()}, err
	}
	return nil, rpctypes.ErrGRPCBadLeaderTransferee
}

// hashKV is a checksum of the keys that this node's own data has at a revision. Unlike etcd's, it
// leaves the history out, so it does not depend on how far a compaction has come.
func (c *call) hashKV(r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	all := &mvcc.Request{Span: mvcc.All(), Revision: r.Revision}
	if !c.may(all) {
		return nil, rpctypes.ErrGRPCPermissionDenied
	}
	c.freshen()
	state, _ := c.server.cfg.History.State()
	if all.Revision <= 0 {
		all.Revision = state.Revision
	}
	sum, encoded := crc32.New(crc32.MakeTable(crc32.Castagnoli)), []byte(nil)
	_, err := c.pages(serializable, all, func(page *mvcc.Result) error {
		for i := range page.KVs {
			encoded = appendKeyValue(encoded[:0], &page.KVs[i])
			_, _ = sum.Write(encoded) // never fails
		}
		c.release()
		return nil
	})
	return &pb.HashKVResponse{Header: c.localHeader(), Hash: sum.Sum32(), HashRevision: all.Revision, CompactRevision: cmp.Or(state.Compacted, -1)}, err
}

func (c *call) hash(*pb.HashRequest) (*pb.HashResponse, error) {
	keys, err := c.hashKV(&pb.HashKVRequest{})
	return &pb.HashResponse{Header: keys.GetHeader(), Hash: keys.GetHash()}, err
}

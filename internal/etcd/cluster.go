package etcd

import (
	"context"
	"hash/fnv"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Cluster is what a node knows about itself and the others.
type Cluster interface {
	// Identity must be fast, because each response has it.
	Identity() (clusterID, nodeID string, term uint64)
	Status(ctx context.Context) Status
	Members(ctx context.Context) []Member
	// Serves reports whether the node can answer a linearizable read now.
	Serves(ctx context.Context) bool
}

// Status describes a node.
type Status struct {
	Leader               string // its id; empty if none is known
	Commit, Applied      uint64
	DiskBytes, LiveBytes int64
	Full, Learner        bool
}

// Member is a node of the cluster.
type Member struct {
	ID, Name, PeerURL string
	ClientURL         string // empty if the node has no port for etcd's API
	Learner           bool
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
	cluster, node, term := c.server.cfg.Cluster.Identity()
	return &pb.ResponseHeader{ClusterId: number(cluster), MemberId: number(node), Revision: revision, RaftTerm: term}
}

// localHeader has the revision of this node's data.
func (c *call) localHeader() *pb.ResponseHeader {
	state, _ := c.server.cfg.History.State()
	return c.header(state.Revision)
}

// memberList needs no login, because Patroni and others ask for the nodes before they log in. Such
// a client learns only where it could.
func (c *call) memberList(*pb.MemberListRequest) (*pb.MemberListResponse, error) {
	known := c.logIn() == nil && c.mayAsk() == nil
	out := &pb.MemberListResponse{Header: c.header(0)}
	for _, m := range c.server.cfg.Cluster.Members(c.ctx) {
		member := &pb.Member{ID: number(m.ID), Name: m.Name, IsLearner: m.Learner}
		if m.ClientURL != "" {
			member.ClientURLs = []string{m.ClientURL}
		}
		if known {
			member.PeerURLs = []string{m.PeerURL}
		}
		out.Members = append(out.Members, member)
	}
	return out, nil
}

// mayAsk refuses users who have no right to etcd's API.
func (c *call) mayAsk() error {
	if !c.may(&mvcc.Request{Verb: mvcc.Status}) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

func (c *call) status(*pb.StatusRequest) (*pb.StatusResponse, error) {
	if err := c.mayAsk(); err != nil {
		return nil, err
	}
	s, header := c.server.cfg.Cluster.Status(c.ctx), c.localHeader()
	out := &pb.StatusResponse{
		Header: header, Version: Version, StorageVersion: Version, DowngradeInfo: &pb.DowngradeInfo{}, Leader: number(s.Leader), IsLearner: s.Learner,
		RaftIndex: s.Commit, RaftAppliedIndex: s.Applied, RaftTerm: header.RaftTerm, DbSize: s.DiskBytes, DbSizeInUse: s.LiveBytes,
	}
	if s.Leader == "" {
		out.Errors = append(out.Errors, rpctypes.ErrNoLeader.Error())
	}
	if s.Full {
		out.Errors = append(out.Errors, rpctypes.ErrNoSpace.Error())
	}
	return out, nil
}

// alarm shows NOSPACE while this node's disk is full. That ends by itself, so there is nothing to
// disarm.
func (c *call) alarm(r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := c.mayAsk(); err != nil {
		return nil, err
	}
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, refused("", "", `to stop writes, use "raftcask do CLIENT PAUSE"`).serve(c)
	}
	out := &pb.AlarmResponse{Header: c.localHeader()}
	if r.Action == pb.AlarmRequest_GET && r.Alarm != pb.AlarmType_CORRUPT && c.server.cfg.Cluster.Status(c.ctx).Full {
		out.Alarms = []*pb.AlarmMember{{MemberID: out.Header.MemberId, Alarm: pb.AlarmType_NOSPACE}}
	}
	return out, nil
}

// defragment has nothing to do, because merges give space back all the time.
func (c *call) defragment(*pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{Header: c.localHeader()}, c.mayAsk()
}

package server

import (
	"context"
	"net"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/api/etcd"
	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/server/history"
	"github.com/raftcask/raftcask/internal/server/metrics"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Etcd has the settings of etcd's API. For the interval, zero means the default.
type Etcd struct {
	// Address is that of the port. Without Bind, the port is off.
	Address
	ProgressInterval time.Duration
}

// etcdParts are the parts of a node for etcd's API.
type etcdParts struct {
	history *history.Keeper
	port    *etcd.Server // nil if it is off
	url     string       // of the port, for clients
}

// recordRoom is what a version takes besides the key and the value in its request, at most.
const recordRoom = 256

// listenEtcd opens the port for etcd's API, if it is asked for. write runs the commands that
// compact, and awaitsRoom says whether other writes wait for that.
func (s *Server) listenEtcd(ctx context.Context, write func(context.Context, []command.Call) []command.Reply, awaitsRoom func() bool) (err error) {
	cfg, group := s.cfg.Etcd, func() *cluster.Group { return s.node.Load().Group() }
	s.etcd.history = history.New(history.Config{
		Keep:  func() time.Duration { return s.policy.Values().EtcdHistory },
		Write: write, Serves: cfg.Bind != "", Logger: s.log,
		ReadTx: func() command.Tx { return group().ReadTx() },
		Leads:  func() bool { return group().IsLeader() },
		Full: func() bool {
			return group().Store().Fullness() != engine.HasRoom || group().Memory().Full || awaitsRoom()
		},
	})
	if cfg.Bind == "" {
		return nil
	}
	s.etcd.port, err = etcd.Listen(etcd.Config{
		Network: s.cfg.Host.Network, Addr: cfg.Bind, TLS: s.portTLS(), MaxConns: s.cfg.MaxClients, ProgressInterval: cfg.ProgressInterval,
		MostRequestBytes: min(policy.MaxEtcdRequestBytes, s.cfg.Engine.MaxValueBytes-recordRoom),
		Dispatcher:       s.dispatcher, History: s.etcd.history, Cluster: &etcdCluster{server: s}, Local: resp.Local, MayWatch: s.mayWatch, Logger: s.log,
	})
	if err != nil {
		return &portError{"etcd", "--etcd-addr", cfg.Bind, err}
	}
	addr, err := cfg.advertised(s.etcd.port.Addr(), func() (string, error) {
		if host, _, _ := net.SplitHostPort(s.advertised.resp); !Loopback(s.advertised.resp) {
			return host, nil // the certificate has this name
		}
		return s.ownHost(ctx)
	})
	if s.etcd.url = "http://" + addr; s.clientTLS != nil {
		s.etcd.url = "https://" + addr
	}
	return err
}

// serveEtcd starts the goroutines for etcd's API. The one that compacts ends with ctx.
func (s *Server) serveEtcd(ctx context.Context) {
	s.registry.MustRegister(s.etcd.history.Metrics()...)
	s.serving.Go(func() { s.etcd.history.Run(ctx) })
	if port := s.etcd.port; port != nil {
		s.registry.MustRegister(port.Metrics()...)
		s.serve("etcd", port.Serve)
		s.log.Info("etcd's API is served", "url", s.etcd.url)
	}
}

// etcdCluster adapts the node to etcd.Cluster.
type etcdCluster struct {
	server *Server

	mu      wait.Mutex // guards what follows, and is held while the nodes are asked
	members []etcd.Member
	asked   time.Time
}

func (c *etcdCluster) Identity() (clusterID, nodeID string, term uint64) {
	node := c.server.node.Load()
	_, term = node.Group().Store().Applied()
	return node.ClusterID(), c.server.nodeID, term
}

func (c *etcdCluster) Leader() string {
	if id, _, _, ok := c.server.node.Load().Group().Leader(); ok {
		return id
	}
	return ""
}

func (c *etcdCluster) Removed() bool { return c.server.node.Load().Removed() }

func (c *etcdCluster) Status(ctx context.Context) etcd.Status {
	node := c.server.node.Load()
	own, store := node.Status(ctx), node.Group().Store()
	stats := store.Stats()
	status := etcd.Status{
		Leader: c.Leader(), Commit: max(own.Commit, own.Applied), Applied: own.Applied, Learner: own.Role == cluster.RoleNonVoter,
		DiskBytes: own.DiskBytes, Full: store.Fullness() != engine.HasRoom || own.Memory.Full, Damaged: len(stats.Damage) > 0,
		Syncs: etcd.Histogram{Count: stats.Syncs.Count, Seconds: stats.Syncs.Seconds, Buckets: map[float64]uint64{}},
	}
	if v := c.server.vitals.Load(); v != nil && v.Disk.Limit > 0 {
		status.QuotaBytes = own.DiskBytes + v.Disk.Limit - v.Disk.Used
	}
	sum := uint64(0)
	for i, bound := range engine.SyncBuckets {
		sum += stats.Syncs.Buckets[i]
		status.Syncs.Buckets[bound] = sum
	}
	return status
}

func (c *etcdCluster) Peers() (peers []etcd.Peer) {
	known, heartbeats := c.server.view.Peers(), metrics.Heartbeats()
	for _, n := range c.server.view.Latest().Nodes {
		if peer, other := known[n.ID]; other && n.RaftID != c.server.nodeID {
			sent, received := c.server.peer.Traffic(n.RaftID)
			peers = append(peers, etcd.Peer{ID: n.RaftID, Unanswered: peer.Missed, SentBytes: sent, ReceivedBytes: received, RoundTrips: heartbeats[n.RaftID]})
		}
	}
	return peers
}

func (c *etcdCluster) Serves(ctx context.Context) bool {
	return c.server.node.Load().Group().Feed().Freshen(ctx) == nil
}

const (
	// The nodes are asked at most once in membersAge, because unauthenticated clients may ask for
	// them.
	membersAge  = 250 * time.Millisecond
	membersTime = time.Second
)

// Members gives a node that does not answer the URL that it had before.
func (c *etcdCluster) Members(context.Context) []etcd.Member {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.asked) < membersAge {
		return c.members
	}
	ctx, cancel := context.WithTimeout(context.Background(), membersTime) // other calls get the answer too
	defer cancel()
	var members []etcd.Member
	for _, n := range c.server.node.Load().ClusterStatus(ctx).Nodes {
		m := etcd.Member{ID: n.RaftID, Name: n.ID, PeerURL: "tcp://" + n.PeerAddr, PlainURL: n.EtcdURL, Learner: n.Role == cluster.RoleNonVoter}
		if addr, secure := strings.CutPrefix(n.EtcdURL, "https://"); secure {
			m.PlainURL, m.SecureURL = "", n.EtcdURL
			if n.Vitals != nil && n.Vitals.ServesPlain() {
				m.PlainURL = "http://" + addr
			}
		}
		for _, before := range c.members {
			if before.ID == m.ID && n.Role == cluster.RoleUnreachable {
				m = before
			}
		}
		members = append(members, m)
	}
	c.members, c.asked = members, time.Now()
	return members
}

package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Role of a node, as `cluster status` prints it.
type Role string

// The roles.
const (
	RoleLeader      Role = "leader"
	RoleFollower    Role = "follower"
	RoleCandidate   Role = "candidate"
	RoleNonVoter    Role = "non-voter"
	RoleUnreachable Role = "unreachable"
)

// Status describes one node. Tools read the JSON names.
type Status struct {
	ID            string `json:"id"`      // the name that people gave it
	RaftID        string `json:"raft_id"` // the id of its data directory (package datadir)
	Role          Role   `json:"role"`
	Vote          Vote   `json:"vote,omitempty"` // set by Node.Members
	Zone          string `json:"zone,omitempty"`
	RespAddr      string `json:"resp_addr"`
	HTTPAddr      string `json:"http_addr"`
	PeerAddr      string `json:"peer_addr"`
	EtcdURL       string `json:"etcd_url,omitempty"` // of the port for etcd's API, if the node has one
	Term          uint64 `json:"term"`
	Applied       uint64 `json:"applied"` // last entry that the engine shows
	Commit        uint64 `json:"commit"`  // last entry known to be committed
	LastContactMS int64  `json:"last_contact_ms"`
	// RoundTripMS is this node's round trip to the leader; 0 on the leader, and if it is not known.
	RoundTripMS float64 `json:"round_trip_ms,omitempty"`
	Keys        int     `json:"keys"`
	DiskBytes   int64   `json:"disk_bytes"`
	Version     string  `json:"version"`
	ClusterID   string  `json:"cluster_id"`
	Recovered   string  `json:"recovered_cluster_id,omitempty"` // the cluster that "raftcask recover" has made from this one
	Leader      string  `json:"leader"`
	Ready       bool    `json:"ready"`
	// Problem is why the node is not ready, or what is wrong with its disk.
	Problem string `json:"problem,omitempty"`
	// Advice is set if the node cannot join or catch up, and says what to do. Problem ends with it.
	Advice   string `json:"advice,omitempty"`
	Restarts uint64 `json:"raft_restarts"`
	// Disk is nil unless the data directory has a fault, or was healed within the last day.
	Disk   *DiskState `json:"disk,omitempty"`
	Memory Memory     `json:"memory,omitzero"`
	// Insecure: the node accepts nodes without the secret.
	Insecure bool `json:"insecure,omitempty"`
	// Level is the feature level in the node's data, and MaxLevel the highest one that it supports.
	Level    int `json:"level"`
	MaxLevel int `json:"max_level"`
	// LevelWaits is why the node does not raise the level. Only a leader has a reason.
	LevelWaits string `json:"level_waits,omitempty"`
	// DowngradeUntil is when the node will raise the level by itself. Only a leader has a time.
	DowngradeUntil time.Time `json:"way_back_until,omitzero"`
	// LastBackup is when the cluster's last verified backup ended, as far as this node knows.
	// LastBackupNode served it; a node of 0.12 knows only its own backups, and leaves that empty.
	LastBackup     time.Time `json:"last_backup,omitzero"`
	LastBackupNode string    `json:"last_backup_node,omitempty"`
	// BackupLagMS is the time since a continuous backup through this node last had every write; 0
	// if there is none. The lowest of all nodes is that of the cluster.
	BackupLagMS int64 `json:"backup_lag_ms,omitempty"`
	// Vitals is nil if the node does not answer, or if it or the node that asked it is of a release
	// without vitals.
	Vitals *vitals.Vitals `json:"vitals,omitempty"`

	// Behind and MayStop come from the leader: see NodeHealth.
	Behind  uint64 `json:"behind"`
	MayStop bool   `json:"may_stop"`
}

// ClusterStatus is what one node learns about all nodes.
type ClusterStatus struct {
	ClusterID string `json:"cluster_id"`
	Leader    string `json:"leader"`
	Verdict
	Zones
	// Level is the cluster's feature level. LevelWaits says which nodes or keys keep it from
	// rising. If none does, a downgrade is possible until DowngradeUntil at the latest.
	Level          int       `json:"level"`
	LevelWaits     string    `json:"level_waits,omitempty"`
	DowngradeUntil time.Time `json:"way_back_until,omitzero"`
	Nodes          []Status  `json:"nodes"`
	// Health comes from the leader. It has no Nodes if no leader answered.
	Health Health `json:"-"`
}

// Verdict is the leader's summary of the cluster: see Health.
type Verdict struct {
	Writes  bool   `json:"writes"`
	CanLose int    `json:"can_lose"`
	Summary string `json:"summary"` // in words
}

// Zones is what the zones of the nodes mean for the cluster.
type Zones struct {
	PreferredZone string `json:"preferred_zone,omitempty"` // where the leader should be
	// CriticalZones are those whose loss would stop all writes now.
	CriticalZones []string `json:"critical_zones,omitempty"`
}

func verdict(h *Health, err error) Verdict {
	if err != nil {
		return Verdict{Summary: "the node that answered cannot reach a leader, so it takes no writes"}
	}
	return Verdict{Writes: h.Writes, CanLose: h.CanLose, Summary: h.String()}
}

// Status describes this node.
func (n *Node) Status(context.Context) Status {
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return Status{ID: datadir.NameOf(n.ID()), RaftID: n.ID(), Role: RoleUnreachable, Problem: ErrClosed.Error()}
	}
	return n.status()
}

// RaftStatus is a Status that is cheap to get. It has only the node's ids and its place in Raft:
// Role, Term, Applied, Commit, LastContactMS and Recovered.
func (n *Node) RaftStatus() Status {
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return Status{ID: datadir.NameOf(n.ID()), RaftID: n.ID(), Role: RoleUnreachable}
	}
	return n.raftStatus()
}

// status does the same as Status. The caller must hold n.serving.
func (n *Node) status() Status {
	st := n.raftStatus()
	st.Zone, st.RespAddr, st.HTTPAddr, st.PeerAddr, st.EtcdURL = n.cfg.Zone, n.cfg.RespAddr, n.cfg.HTTPAddr, n.cfg.PeerAddr, n.cfg.EtcdURL
	st.Keys, st.DiskBytes = n.group.store.CountKeys().Visible, n.group.store.Stats().DiskBytes
	st.Version, st.Restarts, st.Insecure = n.cfg.Version, n.group.counters.Restarts.Load(), n.cfg.GossipAlsoPlain
	st.Level, st.MaxLevel = n.group.Level(), n.levels.supported()
	st.LastBackup, st.LastBackupNode = n.lastBackup()
	st.LevelWaits, st.DowngradeUntil = n.levels.waitsFor(st.Level+1), n.levels.downgradeUntil()
	st.Memory, st.BackupLagMS = n.group.Memory(), lastbackup.Lag(n.cfg.Dir).Milliseconds()
	if n.cfg.Vitals != nil {
		st.Vitals = n.cfg.Vitals()
	}
	n.addProblem(&st)
	leader, _, _, _ := n.group.Leader()
	st.Leader = datadir.NameOf(leader)
	trip, _ := n.RoundTrip(leader)
	st.RoundTripMS = float64(trip.Microseconds()) / 1000
	return st
}

// lastBackup returns the backup that the cluster has stored, or a later one that waits in this
// node's directory.
func (n *Node) lastBackup() (ended time.Time, node string) {
	value, _ := n.group.store.Get(keyspace.LastBackup) // a key that is absent or damaged proves none
	stored := keyspace.ParseBackup(value, n.ClusterID())
	if own := lastbackup.Time(n.cfg.Dir); own.After(stored.Ended) {
		return own, datadir.NameOf(n.ID())
	}
	return stored.Ended, stored.Node
}

// addProblem sets Ready, Disk, Problem and Advice. Of several problems, it names the nearest cause.
func (n *Node) addProblem(st *Status) {
	err := n.Ready()
	st.Ready = err == nil
	if st.Ready {
		st.Problem = n.group.impaired()
		err = n.group.snapshotObstacle()
	}
	st.Disk = n.diskState()
	o, hindered := errors.AsType[*obstacle](err)
	switch {
	case st.Disk.Troubled() && (st.Disk.Stage != StageCopying || !hindered):
		st.Problem = st.Disk.String()
	case hindered:
		st.Problem, st.Advice = err.Error(), o.advice
	case err != nil:
		st.Problem = err.Error()
	}
}

// raftStatus does the same as RaftStatus. The caller must hold n.serving.
func (n *Node) raftStatus() Status {
	id := n.identity.Get()
	st := Status{ID: id.Name, RaftID: id.ID, ClusterID: id.ClusterID, Role: RoleCandidate, Applied: n.group.AppliedIndex(), LastContactMS: -1}
	s := n.group.instance()
	if s == nil {
		return st
	}
	st.Recovered = n.recoveredCluster(s)
	st.Term, st.Commit = s.raft.CurrentTerm(), s.raft.CommitIndex()
	if last := s.raft.LastContact(); !last.IsZero() {
		st.LastContactMS = time.Since(last).Milliseconds()
	}
	switch s.raft.State() {
	case raft.Leader:
		st.Role, st.LastContactMS = RoleLeader, 0
	case raft.Candidate:
		st.Role = RoleCandidate
	default:
		st.Role = RoleNonVoter
		if _, voter := s.voters(); voter {
			st.Role = RoleFollower
		}
	}
	return st
}

// recoveredCluster returns the cluster that "raftcask recover" has made from a member of this
// cluster, or "" if none is known. If a member says that it belongs to another cluster, only a
// recovery can be the reason.
func (n *Node) recoveredCluster(s *raftInstance) string {
	for _, server := range s.servers() {
		if id := n.addrs.Get(string(server.ID)).ClusterID; id != "" && id != n.ClusterID() {
			return id
		}
	}
	return ""
}

// ClusterStatus asks every node that is known from the configuration or from gossip. Nodes that
// don't answer are listed as unreachable, with what is known about them.
func (n *Node) ClusterStatus(ctx context.Context) ClusterStatus {
	nodes := map[string]bool{}
	for _, server := range n.group.servers() {
		nodes[string(server.ID)] = true
	}
	for _, m := range n.addrs.Alive() {
		nodes[m.ID] = true
	}
	delete(nodes, n.ID())
	out := ClusterStatus{ClusterID: n.ClusterID(), Nodes: []Status{n.Status(ctx)}}
	out.Leader = out.Nodes[0].Leader
	var wg sync.WaitGroup
	var noHealth error
	wg.Go(func() { out.Health, noHealth = n.Health(ctx) })
	for r := range askAll(ctx, n.send, slices.Collect(maps.Keys(nodes)), statusRequest{}) {
		m := n.addrs.Get(r.id)
		st := Status{
			ID: datadir.NameOf(r.id), RaftID: r.id, Role: RoleUnreachable, Zone: m.Zone, LastContactMS: -1,
			RespAddr: m.RespAddr, HTTPAddr: m.HTTPAddr, PeerAddr: m.PeerAddr, Version: m.Version, ClusterID: m.ClusterID,
		}
		if r.answer.Status != nil {
			st = *r.answer.Status
		} else if r.err != nil {
			st.Problem = "does not answer: " + shortReason(r.err)
			if s := n.group.instance(); s != nil {
				s.callers.endWait(r.id)
			}
		}
		out.Nodes = append(out.Nodes, st)
	}
	wg.Wait()
	out.Verdict = verdict(&out.Health, noHealth)
	out.Zones = Zones{n.preferredZone(), criticalZones(&out.Health, n.group.zoneOf)}
	for i := range out.Nodes {
		out.Nodes[i].addHealth(&out.Health)
	}
	slices.SortFunc(out.Nodes, func(a, b Status) int { return strings.Compare(a.ID, b.ID) })
	out.noteLevel()
	return out
}

// preferredZone is Group.PreferredZone for a node that may be closed.
func (n *Node) preferredZone() string {
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return ""
	}
	return n.group.PreferredZone()
}

// shortReason returns why a node could not be reached, without the text of the errors around the
// cause.
func shortReason(err error) string {
	var number syscall.Errno
	switch {
	case errors.As(err, &number):
		return number.Error() // for example: connection refused, no route to host
	case errors.Is(err, context.DeadlineExceeded):
		return "time is over"
	}
	return err.Error()
}

// addHealth adds what the leader says about the node.
func (st *Status) addHealth(h *Health) {
	i := slices.IndexFunc(h.Nodes, func(m NodeHealth) bool { return m.RaftID == st.RaftID })
	if i < 0 {
		return
	}
	st.Behind, st.MayStop = h.Nodes[i].Behind, h.Nodes[i].MayStop
	st.Ready = st.Ready && h.Nodes[i].Problem == ""
	switch behind := fmt.Sprintf("%d entries behind", st.Behind); {
	case st.Role == RoleUnreachable, st.Advice != "":
	case st.Behind > readyLag && st.Problem != "":
		st.Problem += ", " + behind
	case st.Behind > readyLag:
		st.Problem = behind
	case st.Problem == "":
		st.Problem = h.Nodes[i].Problem
	}
}

const (
	// readyLag is how many entries a ready follower may be behind.
	readyLag = 1024
	// readyLagBytes is how much of the log a ready follower may lack, in bytes. A typical disk
	// writes this much in less time than an election takes. The first entriesOnTheirWay entries
	// that the follower lacks don't count, because each may hold a value of 64 MiB.
	readyLagBytes     = 64 << 20
	entriesOnTheirWay = 2
)

// Ready returns nil if the node serves, as far as it can tell: it is in a cluster, and knows a
// leader. Only the leader knows whether the node is up to date: see Health.
func (n *Node) Ready() error {
	if err := n.Live(); err != nil {
		return err
	}
	id := n.identity.Get()
	n.mu.Lock()
	refusal := n.refusal
	n.mu.Unlock()
	switch {
	case id.Removed:
		return errors.New("the node was removed from its cluster")
	case id.ClusterID == "" && refusal != "":
		return errors.New(refusal)
	case id.ClusterID == "":
		return n.whyNoCluster()
	case n.group.quarantine.takesPart() != nil:
		if disk := n.diskState(); disk != nil {
			return errors.New(disk.String())
		}
	}
	s := n.group.instance()
	if s == nil {
		return errRestart
	}
	if err := n.group.watch.Stalled(); err != nil {
		return err
	}
	if _, ok := s.leading(); ok {
		return nil
	}
	if s.raft.State() == raft.Leader {
		return errors.New("the node was elected and is applying older entries")
	}
	if _, _, _, ok := n.group.Leader(); !ok {
		return n.whyNoLeader()
	}
	return nil
}

// Live returns an error if the process should be restarted.
func (n *Node) Live() error {
	if err := n.fatal.Load(); err != nil {
		return *err
	}
	if err := n.group.watch.Stalled(); !errors.Is(err, errSteppedAside) {
		return err
	}
	return nil
}

package cluster

import (
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/downgrade"
)

// answerHead has the fields that every answer has. It is the whole answer to a request that only
// needs a yes or a no. An answer that involves other nodes sets only ClusterID, OK and Reason.
type answerHead struct {
	ClusterID string                `json:"cluster_id,omitempty"`
	Prepared  *datadir.BootstrapSet `json:"prepared,omitempty"`
	Removed   bool                  `json:"removed,omitempty"`
	Joined    bool                  `json:"joined,omitempty"` // identity.Joined
	OK        bool                  `json:"ok"`
	Reason    string                `json:"reason,omitempty"`    // why OK is false
	MaxLevel  int                   `json:"max_level,omitempty"` // as in Status
}

func (a *answerHead) refuse(format string, args ...any) {
	a.OK, a.Reason = false, fmt.Sprintf(format, args...)
}

// The state of a node.
type (
	// stateRequest asks a node whether it can take part in a write, and how far it has come.
	stateRequest struct {
		Time int64 `json:"time,omitempty"` // if not 0, ask the leader for the time first
		// Need is the level about which LevelWaits is asked.
		Need *downgrade.Need `json:"need,omitempty"`
	}
	stateAnswer struct {
		answerHead
		nodeReport
		Impaired   string             `json:"impaired,omitempty"`   // why the node cannot take part in a write
		LastIndex  uint64             `json:"last_index,omitempty"` // the last entry that raft has applied
		Applied    uint64             `json:"applied,omitempty"`    // the same, with what an earlier process has applied
		Term       uint64             `json:"term,omitempty"`
		Clocks     clock.Reading      `json:"clocks,omitzero"`
		Disk       *DiskState         `json:"disk,omitempty"`
		Replaces   string             `json:"replaces,omitempty"`    // the id whose place a leader has promised to this node
		NewVolume  bool               `json:"new_volume,omitempty"`  // as in host.Host
		Level      int                `json:"level,omitempty"`       // as in Status
		LevelWaits string             `json:"level_waits,omitempty"` // as in Status
		Promised   int                `json:"promised,omitempty"`    // identity.Format
		Upgrade    *downgrade.Upgrade `json:"upgrade,omitempty"`
		Sorting    bool               `json:"sorting,omitempty"`  // see leader_sorted.go
		SkipDue    uint64             `json:"skip_due,omitempty"` // see heal_skip.go
		NoRoom     bool               `json:"no_room,omitempty"`  // see Group.declinesSnapshot
	}

	// statusRequest asks a node for all that an operator sees of it.
	statusRequest struct{}
	statusAnswer  struct {
		answerHead
		nodeReport
		Status *Status `json:"status,omitempty"`
		Floor  int     `json:"floor,omitempty"` // keyspace.FloorLevel; 0 from release 0.12 or an earlier one
	}

	// nodeReport is what the sender learns from both of these answers (Node.learnFrom).
	nodeReport struct {
		delayReport
		Fullness    engine.Fullness   `json:"fullness,omitempty"`
		ReserveUse  engine.ReserveUse `json:"reserve_use,omitempty"`
		Memory      MemoryLimit       `json:"memory,omitzero"`
		Syncs       disklog.SyncTimes `json:"syncs,omitzero"`
		Watermarks  *watermark.Set    `json:"marks,omitempty"`
		Quarantined bool              `json:"sidelined,omitempty"`    // the node takes no part in any majority
		Backlog     time.Duration     `json:"backlog,omitempty"`      // of a leader; see Group.Backlog
		SlowCommits bool              `json:"slow_commits,omitempty"` // see replicas.Far
	}

	// healthRequest asks the leader how many nodes the cluster can lose.
	healthRequest struct{}
	healthAnswer  struct {
		answerHead
		Health *Health `json:"health,omitempty"` // nil if the node does not lead
	}

	// reachRequest asks a node to try its links to the voters.
	reachRequest struct {
		Bytes int64 `json:"bytes,omitempty"` // the load for which Times is wanted
		// Sustained asks for probes that outlast a burst.
		Sustained bool `json:"sustained,omitempty"`
	}
	reachAnswer struct {
		answerHead
		Impaired string                   `json:"impaired,omitempty"` // why the node cannot lead
		Reached  []string                 `json:"reached,omitempty"`
		Times    map[string]time.Duration `json:"times,omitempty"`  // for each of Reached
		Choked   []string                 `json:"choked,omitempty"` // these get small messages, but no large ones
		// Receiving says that bytes of the leader's entries are arriving.
		Receiving bool `json:"receiving,omitempty"`
	}
)

// Reads and elections.
type (
	// readIndexRequest asks the leader to confirm that it leads, and to tell what it has applied.
	readIndexRequest struct {
		Waiting  bool           `json:"waiting,omitempty"`  // clients wait on the sender, so tell it of commits at once
		Everyone bool           `json:"everyone,omitempty"` // a client waits for all nodes, so tell them too
		Claim    *confirm.Claim `json:"claim,omitempty"`    // if this holds, the sender finds the majority itself
	}
	readIndexAnswer struct {
		answerHead
		LastIndex   uint64 `json:"last_index,omitempty"`
		Now         int64  `json:"now,omitempty"`         // the cluster's time, in ms
		Unconfirmed bool   `json:"unconfirmed,omitempty"` // the claim holds, and the leader has asked nobody
	}

	// holdsRequest asks whether a node's log has an entry.
	holdsRequest struct {
		Index uint64 `json:"index,omitempty"`
		Term  uint64 `json:"term,omitempty"`
	}
	holdsAnswer struct {
		answerHead
		Term    uint64 `json:"term,omitempty"`    // the node's current term
		Sorting bool   `json:"sorting,omitempty"` // see leader_sorted.go
	}

	// exceedsRequest asks whether a node could lead, and has a later log than one that ends with
	// this entry.
	exceedsRequest struct {
		Index uint64 `json:"index,omitempty"`
		Term  uint64 `json:"term,omitempty"`
	}
	exceedsAnswer struct {
		answerHead
		Voters map[string]string `json:"voters,omitempty"` // the others' peer addresses by id
	}

	// leaderLostRequest asks a voter whether it has lost the leader too. Index and Term are those
	// of the last entry in the log.
	leaderLostRequest struct {
		Index       uint64 `json:"index,omitempty"`
		Term        uint64 `json:"term,omitempty"`
		CurrentTerm uint64 `json:"current_term,omitempty"`
	}
	leaderLostAnswer struct {
		answerHead
		LastIndex uint64 `json:"last_index,omitempty"`
		Term      uint64 `json:"term,omitempty"`     // of that entry
		Impaired  string `json:"impaired,omitempty"` // why the node cannot lead
		Electing  bool   `json:"electing,omitempty"` // an election that ends the sender's term has begun
	}
)

// Founding and membership.
type (
	// freshRequest asks whether a node would agree to the set of a "cluster init".
	freshRequest struct{}

	// prepareRequest asks a node to agree to a bootstrap set.
	prepareRequest struct {
		Set *datadir.BootstrapSet `json:"set,omitempty"`
	}
	prepareAnswer struct {
		answerHead
		Never bool `json:"never,omitempty"` // the node has promised never to agree
	}

	// rejectRequest asks a node to promise that it will never agree to a bootstrap set.
	rejectRequest struct {
		ClusterID string `json:"cluster_id,omitempty"`
	}

	// welcomeRequest makes a node a member of an existing cluster.
	welcomeRequest struct {
		ClusterID string           `json:"cluster_id,omitempty"`
		Level     int              `json:"level,omitempty"`   // the feature level to promise
		Healing   *datadir.Healing `json:"healing,omitempty"` // it takes a member's place
	}

	// refuseRequest tells a node why the leader does not accept it.
	refuseRequest struct {
		Reason string     `json:"reason,omitempty"`
		Disk   *DiskState `json:"disk,omitempty"` // the leader will after a wait
	}

	// drainRequest tells a member that the leader is about to remove it. The answer is OK if the
	// member had work to finish first.
	drainRequest struct{}

	// removedRequest tells a node that an operator has removed it from the cluster.
	removedRequest struct {
		ClusterID string `json:"cluster_id,omitempty"`
	}

	// memberRequest asks whether a node is a member. Index and Point describe the last entry that
	// the sender has applied.
	memberRequest struct {
		Node  string    `json:"node,omitempty"`
		Index uint64    `json:"index,omitempty"`
		Point fsm.Point `json:"point,omitzero"`
	}

	// promiseRequest asks a node to raise the format of its directory to a feature level.
	promiseRequest struct {
		Level int `json:"level,omitempty"`
	}
)

// Copies of a data directory, and healing.
type (
	// twinRequest asks another process that runs as the same node where its log ends.
	twinRequest struct {
		Addr string `json:"addr,omitempty"` // if set, it asks back at this peer address
	}
	twinAnswer struct {
		answerHead
		LastIndex uint64 `json:"last_index,omitempty"`
		Run       string `json:"run,omitempty"`
		Term      uint64 `json:"term,omitempty"` // of that entry
	}

	// compareRequest asks what a node's log has at an entry.
	compareRequest struct {
		Index uint64    `json:"index,omitempty"`
		Point fsm.Point `json:"point,omitzero"` // what the sender has there
	}
	compareAnswer struct {
		answerHead
		Point fsm.Point `json:"point,omitzero"`
	}

	// logRequest asks where a node's log ends, and who votes in it.
	// With Piece, it asks for a part of that log instead.
	logRequest struct {
		Piece *pieceArgs `json:"piece,omitempty"`
	}
	logAnswer struct {
		answerHead
		Impaired    string     `json:"impaired,omitempty"`
		Quarantined bool       `json:"sidelined,omitempty"` // only a damaged node says so
		Disk        *DiskState `json:"disk,omitempty"`
		Log         *logReport `json:"log,omitempty"` // nil if the log cannot be read
		Piece       *logPiece  `json:"piece,omitempty"`
	}

	// outdatedRequest tells a node that its directory is from an earlier life of the node.
	outdatedRequest struct {
		ClusterID string `json:"cluster_id,omitempty"`
		Reason    string `json:"reason,omitempty"`
	}

	// healRequest asks the leader whether the sender may give up its id and its data.
	healRequest struct {
		Heal *healArgs `json:"heal,omitempty"`
	}
	healAnswer struct {
		answerHead
		Heal *healResult `json:"heal,omitempty"` // only a leader sends it
	}
)

// An operator's requests.
type (
	// adminRequest asks the leader to carry out an operator's request.
	adminRequest struct {
		Admin *AdminRequest `json:"admin,omitempty"`
	}
	adminAnswer struct {
		answerHead
		Admin *packedResult `json:"admin,omitempty"`
	}

	// traceRequest begins or ends the trace of a write.
	traceRequest struct {
		Trace *traceArgs `json:"trace,omitempty"`
	}
	traceAnswer struct {
		answerHead
		Trace *traceResult `json:"trace,omitempty"`
	}
)

// The names of the operations on the wire.
const (
	opState      = "state"
	opStatus     = "status"
	opHealth     = "health"
	opReach      = "reach"
	opReadIndex  = "read-index"
	opHolds      = "holds"
	opExceeds    = "exceeds"
	opLeaderLost = "leader-lost"
	opFresh      = "fresh"
	opPrepare    = "prepare"
	opReject     = "reject"
	opWelcome    = "welcome"
	opRefuse     = "refuse"
	opDrain      = "drain"
	opRemoved    = "removed"
	opMember     = "member"
	opPromise    = "promise"
	opTwin       = "twin"
	opCompare    = "compare"
	opLog        = "log"
	opOutdated   = "outdated"
	opHeal       = "heal"
	opAdmin      = "admin"
	opTrace      = "trace"
)

func (stateRequest) op() string      { return opState }
func (statusRequest) op() string     { return opStatus }
func (healthRequest) op() string     { return opHealth }
func (reachRequest) op() string      { return opReach }
func (readIndexRequest) op() string  { return opReadIndex }
func (holdsRequest) op() string      { return opHolds }
func (exceedsRequest) op() string    { return opExceeds }
func (leaderLostRequest) op() string { return opLeaderLost }
func (freshRequest) op() string      { return opFresh }
func (prepareRequest) op() string    { return opPrepare }
func (rejectRequest) op() string     { return opReject }
func (welcomeRequest) op() string    { return opWelcome }
func (refuseRequest) op() string     { return opRefuse }
func (drainRequest) op() string      { return opDrain }
func (removedRequest) op() string    { return opRemoved }
func (memberRequest) op() string     { return opMember }
func (promiseRequest) op() string    { return opPromise }
func (twinRequest) op() string       { return opTwin }
func (compareRequest) op() string    { return opCompare }
func (logRequest) op() string        { return opLog }
func (outdatedRequest) op() string   { return opOutdated }
func (healRequest) op() string       { return opHeal }
func (adminRequest) op() string      { return opAdmin }
func (traceRequest) op() string      { return opTrace }

// decoders has a function for each operation, which decodes its request.
var decoders = map[string]func(data []byte) (exchange, error){
	opState:      decodeAs[stateRequest],
	opStatus:     decodeAs[statusRequest],
	opHealth:     decodeAs[healthRequest],
	opReach:      decodeAs[reachRequest],
	opReadIndex:  decodeAs[readIndexRequest],
	opHolds:      decodeAs[holdsRequest],
	opExceeds:    decodeAs[exceedsRequest],
	opLeaderLost: decodeAs[leaderLostRequest],
	opFresh:      decodeAs[freshRequest],
	opPrepare:    decodeAs[prepareRequest],
	opReject:     decodeAs[rejectRequest],
	opWelcome:    decodeAs[welcomeRequest],
	opRefuse:     decodeAs[refuseRequest],
	opDrain:      decodeAs[drainRequest],
	opRemoved:    decodeAs[removedRequest],
	opMember:     decodeAs[memberRequest],
	opPromise:    decodeAs[promiseRequest],
	opTwin:       decodeAs[twinRequest],
	opCompare:    decodeAs[compareRequest],
	opLog:        decodeAs[logRequest],
	opOutdated:   decodeAs[outdatedRequest],
	opHeal:       decodeAs[healRequest],
	opAdmin:      decodeAs[adminRequest],
	opTrace:      decodeAs[traceRequest],
}

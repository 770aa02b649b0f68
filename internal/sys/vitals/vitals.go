// Package vitals has the facts that a node reports about its machine, its limits and its settings.
// The server measures them, they travel in cluster.Status, and "raftcask doctor" checks them.
package vitals

import "time"

// SlowSync is the time above which a sync of the log counts as slow. deploy/alerts.yaml has the
// same time.
const SlowSync = 100 * time.Millisecond

// Vitals describes one node. Tools read the JSON names. A value that the system does not provide
// is 0. Nobody may modify the maps and slices.
type Vitals struct {
	// Time is what the machine's clock showed when the node answered. ClockOffsetMS is how far that
	// clock is ahead of the cluster's.
	Time          time.Time `json:"time"`
	ClockOffsetMS int64     `json:"clock_offset_ms"`

	Disk         Use   `json:"disk_bytes"` // the file system of the data directory
	SegmentBytes int64 `json:"segment_bytes"`
	Memory       Use   `json:"memory_bytes"` // without cached files; the limit is the container's or the machine's
	Files        Use   `json:"files"`
	Clients      Use   `json:"clients"`
	// ClientsWanted is --max-clients, if the node has lowered it for lack of file descriptors.
	ClientsWanted int `json:"clients_wanted,omitempty"`
	// Volatile is the kind of storage, such as tmpfs, if the data is kept only in memory.
	Volatile string `json:"volatile,omitempty"`
	// ScarceMemory is the free memory, if that is so little that large commands take turns.
	ScarceMemory int64 `json:"scarce_memory_bytes,omitempty"`

	// Recent counts what has happened in the last five to ten minutes, or since the node started.
	Recent   Events   `json:"recent"`
	Activity Activity `json:"activity,omitzero"`

	// Queues has the job queues that have unconfirmed or returned jobs.
	Queues []Queue `json:"queues,omitempty"`
	// KeepsPolls and KnowsRQ are always true. Release 0.12 takes a node without them for an older
	// one.
	KeepsPolls bool `json:"keeps_polls,omitempty"`
	KnowsRQ    bool `json:"knows_rq,omitempty"`
	// Hanging has the connected clients whose library is known to hang in a failover.
	Hanging []Library `json:"hanging_libraries,omitempty"`

	// Settings has the values of the flags that must be the same on all nodes.
	Settings map[string]string `json:"settings"`
	// Ignored has the settings and files that do not have the effect that they seem to have.
	Ignored []Ignored `json:"ignored,omitempty"`
	// Founds reports that the node could found a new cluster if its directory were empty.
	Founds bool `json:"founds,omitempty"`
	// Dev reports that "raftcask dev" has started the node, and has chosen its settings.
	Dev bool `json:"dev,omitempty"`

	OnNetwork bool `json:"on_network,omitempty"` // other machines can reach the port for clients
	TLS       bool `json:"tls,omitempty"`
	// NoPassword reports that clients need neither a password nor a certificate.
	NoPassword bool `json:"no_password,omitempty"`
	// SentinelAddr is where clients reach the Sentinel port, if the node has one.
	SentinelAddr string `json:"sentinel_addr,omitempty"`
	// PlainAddr is where other machines reach --plain-addr, if they do.
	PlainAddr string `json:"plain_addr,omitempty"`
	// Lacking has an entry for each change of security that is under way, even without clients.
	Lacking []Lacking `json:"lacking,omitempty"`

	Certificates []Certificate `json:"certificates,omitempty"`
	// CertificateFlaws say what others would refuse in the certificates, apart from their dates.
	CertificateFlaws []string `json:"certificate_flaws,omitempty"`
}

// VolatileData returns the warning for a value of Vitals.Volatile, or "".
func VolatileData(storage string) (problem, remedy string) {
	if storage == "" {
		return "", ""
	}
	return "the data directory is on " + storage + ", which is kept in memory, so a reboot loses all data of the node",
		"Stop the node, move the directory to a disk, and name it with --data."
}

// Ignored says what overrides a setting or a file, and how to apply it.
type Ignored struct {
	Text   string `json:"text"`
	Remedy string `json:"remedy"`
	// Harmful: the node's next start may fail or cut it off, or a replaced secret still works.
	// Otherwise the state may be intended.
	Harmful bool `json:"harmful,omitempty"`
	// Logged: the part that knows the cause writes its own line to the log.
	Logged bool `json:"-"`
}

// Library is one version of a client library, as its connections report it.
type Library struct {
	Name        string `json:"name"`
	Version     string `json:"version"`
	Connections int    `json:"connections"`
	Example     string `json:"example"` // the address of one of them
}

// Use is how much of something limited is taken.
type Use struct {
	Used  int64 `json:"used"`
	Limit int64 `json:"limit"`
}

// Percent returns the share that is taken, or 0 if the limit is not known.
func (u Use) Percent() int {
	if u.Limit <= 0 {
		return 0
	}
	return int(100 * float64(u.Used) / float64(u.Limit))
}

// Certificate is the time in which the file of a setting, such as tls-cert, is valid.
type Certificate struct {
	Setting string    `json:"setting"`
	From    time.Time `json:"from"`
	Until   time.Time `json:"until"`
}

// Events are counters of a node.
type Events struct {
	Syncs           uint64  `json:"syncs"`
	SlowSyncs       uint64  `json:"slow_syncs"`
	SyncSeconds     float64 `json:"sync_seconds"` // of all syncs together
	ElectionsWon    uint64  `json:"elections_won"`
	MemoryRefusals  uint64  `json:"memory_refusals"`  // commands for which too little memory was free
	RejectedClients uint64  `json:"rejected_clients"` // because of --max-clients
	EvictedClients  uint64  `json:"evicted_clients"`  // because of --client-memory
	JobsGivenUp     uint64  `json:"jobs_given_up"`    // because their client always resets

	DiskWaits       uint64  `json:"disk_waits"`        // reads of values that have waited for the disk
	DiskWaitSeconds float64 `json:"disk_wait_seconds"` // of all these together
}

// windowStep is how long a Window counts at least. It counts at most twice as long.
const windowStep = 5 * time.Minute

// Window turns counters since the start of a node into recent ones. The zero value is ready.
type Window struct {
	older, newer Events
	stepped      time.Time // when newer was taken
}

// Recent takes the current totals, and returns how much they have grown recently.
func (w *Window) Recent(now time.Time, total Events) Events {
	if now.Sub(w.stepped) >= windowStep {
		w.older, w.newer, w.stepped = w.newer, total, now
	}
	return Events{
		Syncs: grown(w.older.Syncs, total.Syncs), SlowSyncs: grown(w.older.SlowSyncs, total.SlowSyncs),
		SyncSeconds:     grown(w.older.SyncSeconds, total.SyncSeconds),
		ElectionsWon:    grown(w.older.ElectionsWon, total.ElectionsWon),
		MemoryRefusals:  grown(w.older.MemoryRefusals, total.MemoryRefusals),
		RejectedClients: grown(w.older.RejectedClients, total.RejectedClients),
		EvictedClients:  grown(w.older.EvictedClients, total.EvictedClients),
		JobsGivenUp:     grown(w.older.JobsGivenUp, total.JobsGivenUp),
		DiskWaits:       grown(w.older.DiskWaits, total.DiskWaits),
		DiskWaitSeconds: grown(w.older.DiskWaitSeconds, total.DiskWaitSeconds),
	}
}

func grown[T uint64 | float64](before, now T) T {
	if now < before {
		return now // the counter has begun again, for example after CONFIG RESETSTAT
	}
	return now - before
}

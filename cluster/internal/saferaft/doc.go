// Package saferaft protects hashicorp/raft v1.7.3 from its open bugs, and from its wrong
// assumptions about disks, machines and other nodes. The library is used as released: each guard
// implements one of the interfaces that raft takes. When a bug is fixed upstream, its guard can go.
//
//	Transport    what raft sends and receives: a request commits nothing beyond its last entry,
//	             heartbeats do not wait for disks (#695), a refusal does not end replication
//	             (#612), a silent or crashed leader is noticed in time, a candidate is a voter
//	             that has no leader, a node that loses its vote keeps nobody else from leading,
//	             snapshots are compressed and sent one at a time, entries are sent in a binary
//	             form or in parts, a follower whose answer is not needed rests, and requests to one
//	             that is far away overlap
//	Stream       raft's connections, which end with the transport
//	DiskWatch    a leader that must go sends nothing (#503, #614)
//	Timeouts     longer time-outs on a busy machine
//	NewLogger    raft's messages, without the repeated ones
//
// Package disklog has the log, and package codec the forms of messages.
//
// The owner of a raft.Raft creates these parts and passes them to raft.NewRaft. The parts get
// information about the cluster through the interfaces Replicas and Addresses.
package saferaft

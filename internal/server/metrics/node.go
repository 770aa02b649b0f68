package metrics

import (
	"cmp"
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/machine"
)

// nodeCollector reads the node's values for each scrape.
type nodeCollector struct{ Sources }

// Describe sends nothing, so the registry checks the metrics only when they are collected.
func (nodeCollector) Describe(chan<- *prometheus.Desc) {}

func (s nodeCollector) Collect(to chan<- prometheus.Metric) {
	const gauge, counter = prometheus.GaugeValue, prometheus.CounterValue
	group := prometheus.Labels{"group": "0"}
	describe := func(name, help string, labels prometheus.Labels, variable ...string) *prometheus.Desc {
		return prometheus.NewDesc("raftcask_"+name, help, variable, labels)
	}
	add := func(kind prometheus.ValueType, name, help string, labels prometheus.Labels, value float64) {
		to <- prometheus.MustNewConstMetric(describe(name, help, labels), kind, value)
	}
	node, clients, latest, disk := s.Node, s.Port.Stats(), s.View.Latest(), machine.SpaceOf(s.DataDir)
	status, stats, counters := node.Status(context.Background()), node.Group().Store().Stats(), node.Group().Counters()
	add(gauge, "connected_clients", "Connections on the RESP port.", nil, float64(clients.Clients))
	add(gauge, "max_clients", "Limit for connections on the RESP port (--max-clients).", nil, float64(clients.MaxClients))
	add(counter, "rejected_clients_total", "Connections on the RESP port refused because of --max-clients.", nil, float64(clients.Rejected))
	add(gauge, "client_memory_bytes", "Memory that clients hold: unfinished input, commands that wait, unread replies. --client-memory bounds it.", nil, float64(clients.Memory))
	add(counter, "clients_closed_for_memory_total", "Clients closed because all clients together held more than --client-memory. The connection that uses the most is closed first.", nil, float64(clients.Evicted))
	add(gauge, "ready", "1 if /readyz says that the node is ready.", nil, Truth(s.Ready(context.Background()) == nil))
	add(gauge, "insecure", "1 if the node lets in whoever reaches its ports (--insecure).", nil, Truth(status.Insecure))
	add(gauge, "filesystem_free_bytes", "Free bytes where the data is.", nil, float64(disk.Free))
	add(gauge, "filesystem_size_bytes", "Size of the file system where the data is.", nil, float64(disk.Size))
	add(gauge, "last_backup_timestamp_seconds", "When the cluster's last verified backup ended; 0: never. Take the maximum of the nodes.", nil, float64(max(status.LastBackup.Unix(), 0)))
	add(gauge, "backup_lag_seconds", "Time since the continuous backup that reads from this node was last up to date; -1: there is none. For a cluster, take the lowest that is not -1.", nil, cmp.Or(float64(status.BackupLagMS)/1000, -1))
	add(gauge, "writes_possible", "1 if this node reaches a leader that has a majority for writes.", group, Truth(latest.Writes))
	add(gauge, "failure_tolerance", "How many more nodes may fail before writes stop.", group, float64(latest.CanLose))
	add(gauge, "critical_zones", "Zones whose loss would stop all writes now (--zone).", group, float64(len(latest.CriticalZones)))
	add(gauge, "is_leader", "1 on the node that leads and serves.", group, Truth(node.Group().IsLeader()))
	add(counter, "elections_won_total", "How often this node has become the leader.", group, float64(counters.Elected.Load()))
	add(gauge, "leader_silence_seconds", "Time since this node last heard from the leader; -1: never.", group, max(float64(status.LastContactMS)/1000, -1))
	add(gauge, "term", "Raft's current term.", group, float64(status.Term))
	add(gauge, "applied_index", "Last log entry that reads can see.", group, float64(status.Applied))
	add(gauge, "commit_index", "Last log entry known to be committed.", group, float64(status.Commit))
	add(counter, "raft_restarts_total", "Restarts of raft inside the process, because raft could not leave a state by itself.", group, float64(counters.Restarts.Load()))
	add(counter, "snapshots_total", "Snapshots taken.", group, float64(counters.Snapshots.Load()))
	add(counter, "snapshots_adopted_total", "How often a snapshot from a leader replaced this node's data.", group, float64(counters.Adopted.Load()))
	add(counter, "snapshot_sent_bytes_total", "Bytes of snapshots sent to other nodes, before compression.", group, float64(counters.Sent.Raw.Load()))
	add(counter, "snapshot_wire_bytes_total", "Bytes of snapshots sent to other nodes, after compression.", group, float64(counters.Sent.Wire.Load()))
	add(counter, "operations_total", "Operations that this node has evaluated as the leader.", group, float64(counters.Operations.Load()))
	add(counter, "entries_total", "Log entries proposed.", group, float64(counters.Entries.Load()))
	add(counter, "entry_bytes_total", "Bytes of log entries proposed.", group, float64(counters.EntryBytes.Load()))
	add(gauge, "proposer_queue_bytes", "Bytes in the leader's write queue.", group, float64(node.Group().QueueBytes()))
	add(counter, "overloaded_total", "Operations refused because the leader's write queue was full, or because they timed out in it.", group, float64(counters.Overloaded.Load()))
	add(gauge, "jobs_unconfirmed", "Popped jobs that are kept until their worker has them. Only the leader counts them.", group, float64(s.Sweeper.Unconfirmed()))
	add(counter, "jobs_returned_total", "Unconfirmed jobs that this node has pushed back to their queues as the leader. They may run twice.", group, float64(s.Sweeper.Returned()))
	add(counter, "jobs_given_up_total", "Jobs that this node has stopped returning as the leader, because a client reset its connection after each pop.", nil, float64(s.Sweeper.GivenUp()))
	long := s.Long()
	add(counter, "long_commands_total", "Commands, transactions and scripts that ran as long commands, concurrently with other writes.", group, float64(counters.LongCommands.Load()))
	add(gauge, "long_command_seconds", "How long the present long command has been running; 0: there is none. INFO long names it.", group, long.Running.Seconds())
	add(gauge, "long_command_held_clients", "Clients of all nodes that wait because they write a key of the long command.", group, float64(long.Waiting))
	add(gauge, "long_commands_queued", "Long commands that wait for the present one.", group, float64(long.Queued))
	add(counter, "held_writes_total", "How often a write had to wait for a long command.", group, float64(long.Held))
	add(counter, "linearizable_reads_total", "Batches of reads that waited for a confirmation round.", group, float64(counters.Reads.Load()))
	follower := s.Forwarding
	add(counter, "follower_reads_total", "Linearizable reads that this node has answered from its own data while another node led.", group, float64(follower.ReadsHere.Load()))
	add(counter, "follower_reads_forwarded_total", "Linearizable reads that this node has forwarded to the leader: it lagged, a key had expired, or the command needs the leader.", group, float64(follower.ReadsForwarded.Load()))
	add(counter, "forward_messages_total", "Messages in which this node has forwarded writes to a leader, each with a receipt.", group, float64(follower.Messages.Load()))
	add(counter, "forward_batches_total", "Batches of client commands in the messages that raftcask_forward_messages_total counts.", group, float64(follower.Batches.Load()))
	add(counter, "forward_settled_total", "Forwarded messages whose reply was lost, and whose outcome this node has learned from a leader afterwards.", group, float64(follower.Settled.Load()))
	add(counter, "confirmation_rounds_total", "Rounds in which the leader asked the voters whether it still leads.", group, float64(counters.Rounds.Load()))
	add(counter, "confirmation_rounds_failed_total", "Confirmation rounds that did not confirm the leader.", group, float64(counters.RoundsFailed.Load()))
	add(gauge, "clock_offset_seconds", "How far this machine's clock is ahead of the cluster's clock (negative: behind). Keys expire by the cluster's clock.", group, node.Group().ClockOffset().Seconds())
	add(gauge, "clock_correction_seconds", "Correction of the cluster's time of day after most wall clocks were changed. It does not affect remaining TTLs.", group, node.Group().ClockCorrection().Seconds())
	add(counter, "expired_keys_total", "Keys deleted because they expired.", group, float64(counters.ExpiredKeys.Load()))
	add(gauge, "keys", "Keys of all databases, including expired ones that are not removed yet.", group, float64(node.Group().Store().CountKeys().Visible))
	keyCounts := node.Group().Store().KeyCounts()
	add(gauge, "collection_nodes", "Records in the trees of large collections, including deleted ones that are not freed yet. Each takes about 70 bytes of memory.", group, float64(keyCounts.Nodes))
	add(gauge, "trash_records", "Parts of deleted collections that the leader has yet to remove. It returns to 0 by itself.", group, float64(keyCounts.Trash))
	add(gauge, "flushed_keys", "Keys that FLUSHDB has deleted, and whose memory the leader has yet to free. It returns to 0 by itself.", group, float64(keyCounts.Stale))
	add(gauge, "feature_level", "The feature level in this node's data.", group, float64(node.Group().Level()))
	add(gauge, "segments", "Files of the store.", group, float64(stats.Segments))
	add(gauge, "disk_bytes", "Bytes of the store's segments. Not included: hints, space allocated ahead (up to 20 MiB), the file RESERVE, which may be as large as a segment, and RESERVE-LOG.", group, float64(stats.DiskBytes))
	add(gauge, "live_bytes", "Bytes of records that a read can reach.", group, float64(stats.LiveBytes))
	add(gauge, "damaged_places", "Places in segments that merges or the scrub found damaged, and that are still there.", group, float64(len(stats.Damage)))
	add(counter, "scrub_passes_total", "Whole passes of the scrub over the sealed segments.", group, float64(stats.ScrubPasses))
	add(gauge, "dead_bytes", "Bytes that merges can reclaim.", group, float64(stats.DeadBytes))
	add(gauge, "tombstone_bytes", "Bytes of deletes that must be kept for now.", group, float64(stats.TombstoneBytes))
	add(gauge, "pinned_bytes", "Bytes of files that are kept for snapshots only.", group, float64(stats.PinnedBytes))
	add(gauge, "keydir_bytes", "Memory of the index, outside the Go heap.", group, float64(stats.KeydirBytes))
	add(gauge, "order_bytes", "Memory of the sorted indexes of keys and of expiry times. It is 0 while a node that has started is still sorting them.", group, float64(stats.OrderBytes))
	memory := node.Group().Memory()
	add(gauge, "index_bytes", "Memory that the keys need, in the index and the sorted index. --max-memory limits it.", group, float64(memory.IndexBytes))
	add(gauge, "max_memory_bytes", "This node's --max-memory; 0 means no limit.", group, float64(memory.MaxBytes))
	add(gauge, "memory_full", "1 while the keys have reached the lowest --max-memory of a voter, so that writes that add keys are refused.", group, Truth(memory.Full))
	add(gauge, "log_bytes", "Bytes of the log that are kept for replication.", group, float64(stats.LogBytes))
	add(gauge, "log_first_index", "First entry of the log that is kept for replication.", group, float64(stats.LogFirst))
	add(gauge, "pending_entries", "Log entries that are stored but not committed yet.", group, float64(stats.Pending))
	add(counter, "merges_total", "Merges done.", group, float64(stats.Merges))
	add(counter, "merged_bytes_total", "Bytes written by merges.", group, float64(stats.MergedBytes))
	add(gauge, "disk_full", "1 while writes are refused because the disk is full.", group, Truth(stats.DiskFull))

	silence := describe("peer_silence_seconds", "Time since this node last had an answer from a member.", group, "member")
	behind := describe("peer_behind_entries", "Log entries that a member has not applied, as the leader counts them.", group, "member")
	for member, peer := range s.View.Peers() {
		to <- prometheus.MustNewConstMetric(silence, gauge, time.Since(peer.Answered).Seconds(), member)
		if peer.Known {
			to <- prometheus.MustNewConstMetric(behind, gauge, float64(peer.Behind), member)
		}
	}
	commands := describe("commands_total", "Commands from clients of this node, by name and outcome. Connection commands are not counted.", nil, "command", "outcome")
	s.Port.EachCommand(func(name, outcome string, n uint64) {
		to <- prometheus.MustNewConstMetric(commands, counter, float64(n), name, outcome)
	})
	batches := describe("batch_seconds", "Time from reading a connection's pipelined commands to having all replies; kind is write if one of them is a write.", nil, "kind")
	reads, writes := s.Port.BatchTimes()
	to <- prometheus.MustNewConstHistogram(batches, reads.Count, reads.Seconds, reads.Buckets, "read")
	to <- prometheus.MustNewConstHistogram(batches, writes.Count, writes.Seconds, writes.Buckets, "write")
	add(gauge, "disk_reads_waiting", "Reads of values that wait for the disk now.", group, float64(stats.DiskWaits.Waiting))
	add(counter, "disk_read_waits_total", "Reads that have waited for the disk, because the page cache lacked their value.", group, float64(stats.DiskWaits.Count))
	add(counter, "disk_read_wait_seconds_total", "Time for which reads have waited for the disk.", group, stats.DiskWaits.Time.Seconds())
	own, _ := machine.OwnBytes()
	add(gauge, "own_memory_bytes", "Resident memory without cached values, which the system can take back.", nil, float64(own))
	buckets := make(map[float64]uint64, len(engine.SyncBuckets))
	sum := uint64(0)
	for i, bound := range engine.SyncBuckets {
		sum += stats.Syncs.Buckets[i]
		buckets[bound] = sum
	}
	syncs := describe("log_sync_seconds", "Time of one sync of the log.", group)
	to <- prometheus.MustNewConstHistogram(syncs, stats.Syncs.Count, stats.Syncs.Seconds, buckets)
	info := describe("info", "Always 1; the labels identify the cluster, the node and its version.", nil, "version", "node", "cluster_id")
	to <- prometheus.MustNewConstMetric(info, gauge, 1, s.Version, s.Name, node.ClusterID())
}

// Truth returns the value of a gauge that says yes or no.
func Truth(v bool) float64 {
	if v {
		return 1
	}
	return 0
}

// Package cluster runs one node of a raftcask cluster: it replicates writes, makes reads
// linearizable, finds the other nodes, and manages who is a member.
//
//	node, err := cluster.Open(ctx, cfg)              // joins by itself, or bootstraps a new cluster
//	g := node.Group()
//	errs := g.Propose(ctx, 1, size, func(tx *cluster.Tx, _ int) { _ = tx.Put(key, value, 0) })
//	term := g.LeaderTerm()
//	err = g.ConfirmLeader(ctx)                       // then read g.ReadTx(), and check the term again
//	err = node.Close(ctx)                            // hands leadership over first
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// # Writes
//
// The leader evaluates operations one after another and replicates their effects (package propose).
// An operation has one of three outcomes (errors.go, I10): applied, definitely not applied, or
// unknown.
//
// # Reads
//
// A linearizable read waits for a confirmation round that began after the read arrived. In a round,
// the leader asks the voters for their terms, and a majority must still be in the leader's term
// (package confirm). The node must still lead in that term when the read ends (Group.LeaderTerm).
//
// # Files
//
//	node, config, control*  the node, its settings, and its messages to the others
//	group*                  one Raft group: its stores, the instances of raft, snapshots and time
//	leader*                 taking office, handing over, failover, and the leader's health
//	pace*                   measured times, and the limits that follow from them
//	read*                   linearizable and stale reads at followers
//	room*                   full disks and full memory
//	member*                 founding a cluster, who votes, zones, feature levels, the floor
//	heal*                   damage, rollbacks and copies of a data directory
//	status*                 what operators see
//
// # Packages
//
//	propose                turns operations into Raft entries
//	datadir                the files of a node, its identity, and the checks when it starts
//	internal/votes         stores Raft's term and vote
//	internal/saferaft      guards hashicorp/raft against its open bugs
//	internal/leaderhealth  decides whether a leader that answers must go nevertheless
//	internal/confirm       lets a leader make sure that it still leads, before it answers a read
//	internal/clock         the time by which keys expire
//	internal/skip          moves a restored log to indexes that nobody has seen
//	internal/gossip        how nodes find each other
//
// # Goroutines
//
// Close stops the goroutines of each owner, and waits for them:
//
//	Node          gossip joiner, membership loop
//	Group         watch on the disk, pace and delays, sync of the log, snapshotter, comparison of
//	              clocks, watchdog, requests for read indexes, saving of watermarks, check of snapshots
//	raftInstance  one run of raft: leadership monitor, watches for silence, crashes, progress and full
//	              disks, failover, proposer, completer, deadline sweeper, expiry sweep, round runner
package cluster

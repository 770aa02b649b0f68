// Package disklog is raft's log, and a watch on the disk below it.
//
//	Log    a leader's sync runs while the followers store the entry; a failed sync ends the process
//	Watch  times the disk's operations, and ends the process if one hangs
//
// Log is safe only with the transport of package saferaft, which holds each follower's answer back
// until the leader has synced the entry too.
package disklog

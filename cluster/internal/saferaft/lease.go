package saferaft

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// When a process wakes up after a pause, all its timers are due at the same moment. raft then
// notices that it has heard from nobody, although it had no chance to listen: a leader steps down,
// and followers start an election. To prevent this, our code delays raft for a moment in two places
// where raft calls it.

// leaseLogger delays raft's check of its lease. raft checks one node after the other, and logs each
// one that it has not heard from. At such a message the logger waits, so that the remaining nodes
// can answer a heartbeat before raft checks them. Then only the first node counts as silent, and a
// cluster of three or more still has a majority.
type leaseLogger struct {
	hclog.Logger
	timeouts *Timeouts
}

// NewLeaseLogger returns the logger for raft.Config.
func NewLeaseLogger(log hclog.Logger, timeouts *Timeouts) hclog.Logger {
	return leaseLogger{log, timeouts}
}

const (
	// notHeard is what raft v1.7.3 logs, as a warning or for debugging, when a node has not
	// answered lately.
	notHeard = "failed to contact"
	// answerTime is enough for a heartbeat and its answer, even if the other node has just woken up
	// too, and all its timers are due. Afterwards this node no longer counts as just woken.
	answerTime = asleep
)

func (l leaseLogger) Warn(msg string, args ...any) {
	l.wait(msg)
	l.Logger.Warn(msg, args...)
}

func (l leaseLogger) Debug(msg string, args ...any) {
	l.wait(msg)
	l.Logger.Debug(msg, args...)
}

func (l leaseLogger) wait(msg string) {
	if msg == notHeard && l.timeouts.justWoke() {
		time.Sleep(answerTime)
	}
}

// RequestPreVote implements raft.WithPreVote. If this process has just woken up, RequestPreVote
// first gives the leader time for a heartbeat, which ends the candidacy.
func (t *Transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if t.timeouts.justWoke() {
		select {
		case <-time.After(t.timeouts.usual / 4): // a leader's heartbeats are usual/10 to usual/5 apart
		case <-t.closing:
		}
	}
	err := t.askVote(&resp.Term, func() error { return t.NetworkTransport.RequestPreVote(id, target, req, resp) })
	resp.Granted = resp.Granted && t.logs.MayElect("", req.LastLogIndex, req.LastLogTerm) // see holdVote
	return err
}

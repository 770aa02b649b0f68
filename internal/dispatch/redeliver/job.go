package redeliver

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
)

const (
	// startTime is how long a library may need from the reply until it has begun the job.
	startTime = time.Second
	// longStartTime replaces it if the library may be about to drop the job. It covers three of the
	// timeouts in docs/queues.md.
	longStartTime = 20 * time.Second
	// longestTick is the most that counts of the time between two looks. The node may have been frozen.
	longestTick = 250 * time.Millisecond
	// doubtTime: if a job is not confirmed this long after its arrival, the cluster has not worked.
	// A client that leaves then may have timed out, and dropped the job.
	doubtTime = 4 * time.Second
	// stallTime is how long a node renews a reply that makes no progress.
	stallTime = 3 * time.Second
	// maxUnreadBytes is how far a living client may stay behind for longer than that. A busy worker
	// reads its next job late, but a stuck one must not keep any amount of work from the others.
	maxUnreadBytes = 1 << 20
	// maxOvertakenBytes is how much of a reply a client may have read without acknowledging it.
	maxOvertakenBytes = 256 << 10
)

// Progress says how far the replies of a connection have come. Positions count their bytes.
type Progress struct {
	Written int64 // the kernel has taken the bytes before this position
	Acked   int64 // the client has those before this one, and perhaps more
	Silent  bool  // the client's machine owes an acknowledgement
	Reset   bool  // the client's side has broken the connection
	Closed  bool  // this node has closed it
}

type state uint8

const (
	popping   state = iota // the pop runs, or its reply waits for those of other commands
	rendered               // the reply is on its way, or the client may still drop the job
	delivered              // the leader must be told, whatever happens to the connection
	reset                  // the leader must be told of that; see delivery.MaxResets
	over                   // the record is deleted, or is left to return
)

// job is one delivery, of a job or of plain elements. Tracker.mu guards the fields from state on.
type job struct {
	pop  delivery.Pop
	conn *Conn
	once bool // The pop has a ticket; see once.go.

	// The connection's goroutine owns these fields.
	calls      []int           // The pops have these indexes in their batch.
	beganAt    time.Time       // This attempt of the pops began then.
	resets     delivery.Resets // It has the counts of the pop's lists, until the pop has run.
	wasBusy    bool            // The connection was busy before the pop, so resets is empty.
	needsProbe bool            // The job may have met a reset, and this connection may be dead.
	lastChance bool            // One more reset would make the job count as delivered.
	byWorker   bool            // The pop was BLPOP or a move, as RQ's workers send.

	state      state
	sharers    []delivery.ID // of the further pops; see delivery.Pop.Shared
	plain      bool          // No element is a job.
	prompt     bool          // They are plain, and came too soon for a client to time out.
	overdue    bool          // The client may have timed out during a partition; see absent.go.
	list       string
	celery     bool
	polledID   []byte        // It is nil unless a poller has taken the job.
	rqStatus   *command.Call // nil unless RQ has yet to begin the job
	rqPlace    *command.Call // nil unless RQ has moved the job; it is set once, with rqStatus
	refused    bool          // A later command has failed; see Conn.Answered and Conn.Replied.
	confirming bool          // a pop or a report has the confirmation
	reportedAt time.Time     // when the leader was last told of the job

	end        int64 // the reply ends at this position, or earlier
	last       Progress
	observedAt time.Time
	movedAt    time.Time     // when the reply was last seen on its way
	arrivedAt  time.Time     // zero until then
	held       time.Duration // since then, while the cluster has worked
	followed   bool          // the client has gone on
	halfClosed bool          // The client may have left before the reply; see absent.go.
}

func (j *job) arrived() bool { return !j.arrivedAt.IsZero() }
func (j *job) broken() bool  { return j.last.Reset || j.last.Closed }

// appendIDs appends the ids under which the leader may have a record of the job.
func (j *job) appendIDs(ids []delivery.ID) []delivery.ID {
	return append(append(ids, j.pop.ID), j.sharers...)
}

// needsCommand reports whether only a command of the client confirms the job, not time or a close.
func (j *job) needsCommand() bool { return j.once || j.polled() }

// received reports whether the reply has reached a client that was waiting for it.
func (j *job) received() bool { return j.arrived() && !j.broken() && !j.halfClosed }

// observe takes in the progress of a rendered reply.
func (j *job) observe(p Progress, now time.Time) {
	if !j.arrived() && p.Acked > j.last.Acked && j.observedAt.Sub(j.movedAt) >= stallTime {
		j.conn.slow = true
	}
	switch {
	case j.arrived():
		j.held += min(now.Sub(j.observedAt), longestTick)
	case p.Closed:
	case p.Acked >= j.end:
		j.arrivedAt = j.observedAt
	case p.Acked != j.last.Acked, !p.Silent && (j.plain || j.conn.slow || j.end-p.Acked <= maxUnreadBytes):
		j.movedAt = now
	}
	p.Reset = p.Reset || j.last.Reset // a socket may report it only once
	j.last, j.observedAt = p, now
	switch {
	case j.once:
		if j.held >= confirmTime {
			j.state = over
		}
	case j.polled():
		j.observePolled()
	case j.received() && (j.followed || j.prompt):
		j.state = delivered
	}
}

// confirmable reports whether the leader must be told how the delivery has ended.
func (j *job) confirmable() bool {
	needed := startTime
	mayBeDropped := j.celery || j.refused || j.overdue || j.rqStatus != nil
	if mayBeDropped && j.conn.t.Paused() == 0 {
		needed = longStartTime
	}
	begun := j.state == rendered && j.held >= needed && j.received() && !j.needsCommand()
	return j.state == delivered || j.state == reset || begun
}

// alive reports whether the job must not return yet.
func (j *job) alive(now time.Time) bool {
	if j.state != rendered {
		return j.state != over
	}
	return !j.broken() && (j.arrived() || now.Sub(j.movedAt) < stallTime)
}

// endConfirmation notes the outcome. After a failure, startTime begins again, because the commands
// with which the library begins the job have probably failed too.
func (j *job) endConfirmation(applied bool) {
	j.confirming, j.held = false, 0
	if applied {
		j.state = over
	}
}

// resetAfterReply reports whether the client may have read the job before it broke the connection.
// A reset can overtake the acknowledgement. A client that has closed its side before the reply came
// answers it with a reset too, but has certainly not read it.
func (j *job) resetAfterReply(end End) bool {
	if j.needsProbe || j.halfClosed {
		return false
	}
	if j.state != rendered || j.last.Written < j.end || j.end-j.last.Acked > maxOvertakenBytes {
		return false
	}
	return end == Reset || j.last.Reset && (j.arrived() || end == Quit)
}

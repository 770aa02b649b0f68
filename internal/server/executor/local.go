package executor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/turns"
)

// local executes batches on this node while it leads.
//
// It cuts a batch into runs, and executes them in order:
//
//   - A batch that only reads is one run. It needs one confirmation round, and reads the store.
//   - In a batch that writes, reads and writes go through the proposer together. There the reads
//     see earlier writes even if these are not applied yet.
//   - A command that reads all keys must read the store, after the earlier writes are applied. So
//     it begins a new run, which ends at the next write.
//   - A command that reads much reads the store too. In the proposer, it would hold up the writes
//     of all clients.
//   - A run also ends when it has had the proposer for maxRunTime. Short commands can take long
//     together, such as a thousand BITCOUNTs of a large value.
type local struct {
	group   Group
	scripts *eval.Engine
	turns   *turns.Turns
}

// run executes calls and returns the replies to a prefix. It stops early if this node does not
// lead, if the replies reach maxBytes, or if the next run would begin after the deadline. The rest
// was certainly not executed.
func (l local) run(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) []command.Reply {
	all := len(calls) // a refusal holds for all of them
	switch n := l.beforeUnordered(calls); n {
	case all:
	case 0:
		return fill(nil, all, command.NotApplied(command.ErrUnordered.Error()))
	default:
		calls = calls[:n]
	}
	var replies []command.Reply
	// The group limits the time of each run, and gives large writes more time. So several runs, or
	// one with large writes, need the deadline of the batch too.
	var cancel context.CancelFunc
	why := runDone // why the last run has ended
	for left := calls; len(left) > 0 && maxBytes > 0; {
		if len(replies) > 0 && !time.Now().Before(deadline) {
			break
		}
		n, writes, bytes := l.next(left)
		if cancel == nil && (n < len(calls) || bytes > maxRunBytes/4) {
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel() //nolint:revive // the loop gets here at most once
		}
		var got []command.Reply
		var refused bool
		switch {
		case why == runHeavy:
			n, why = 1, runDone
			got = l.read(ctx, left[:n], maxBytes)
		case writes:
			got, refused, why = l.propose(ctx, left[:n], bytes, maxBytes)
		default:
			why = runDone
			got = l.read(ctx, left[:n], maxBytes)
		}
		if replies == nil {
			replies = got // most batches are one run, and need no copy
		} else {
			replies = append(replies, got...)
		}
		if refused {
			return fill(replies, all, replies[len(replies)-1])
		}
		if len(replies) == len(calls) || len(got) < n && why == runDone {
			break
		}
		maxBytes -= repliesBytes(got)
		left = left[len(got):]
	}
	return replies
}

// beforeUnordered counts the commands before the first one that must wait until this node has
// sorted its keys. Such a command would fail by itself too, but then clients could not repeat it.
func (l local) beforeUnordered(calls []command.Call) int {
	for i := range calls {
		if !calls[i].Spec.Is(command.Walks) {
			continue
		}
		if !l.group.ReadTx().InOrder() {
			return i
		}
		break
	}
	return len(calls)
}

// fill refuses the commands that follow a refused one: it appends the refusal until there are n
// replies.
func fill(replies []command.Reply, n int, refusal command.Reply) []command.Reply {
	return append(replies, slices.Repeat([]command.Reply{refusal}, n-len(replies))...)
}

// first(calls, class) returns the index of the first command of this class, or len(calls) if there
// is none.
func first(calls []command.Call, class command.Class) int {
	for i := range calls {
		if calls[i].Spec.Class == class {
			return i
		}
	}
	return len(calls)
}

// runEnd says why a run has ended.
type runEnd uint8

const (
	runDone  runEnd = iota // if it has commands left, the batch ends
	runHeavy               // the next command reads too much for the proposer
	runLong                // the rest must wait for the writes of other clients
)

// maxRunTime is how long the proposer begins commands of one run.
const maxRunTime = 50 * time.Millisecond

// propose passes a run to the proposer. bytes is an estimate of what the run adds to the log.
// propose stops early when there are maxBytes of replies, and for the reasons in runEnd. It returns
// the replies to the commands that this node accepted as the leader. If refused is true, the last
// of these commands was certainly not applied.
func (l local) propose(ctx context.Context, calls []command.Call, bytes int64, maxBytes int) (replies []command.Reply, refused bool, why runEnd) {
	r := l.newRun(ctx, calls, maxBytes)
	return r.outcome(l.group.Propose(ctx, len(calls), bytes, r.evaluate))
}

// run has the commands of one client that go through the proposer together. The proposer's
// goroutine owns it until Propose returns.
type run struct {
	calls   []command.Call
	replies []command.Reply
	scripts command.Interpreter
	ahead   map[int]*deletion

	end, room int // the number of commands to evaluate, and the bytes left for replies
	began     time.Time
	why       runEnd
}

// newRun does the work that need not hold the proposer up.
func (l local) newRun(ctx context.Context, calls []command.Call, maxBytes int) run {
	r := run{calls: calls, replies: make([]command.Reply, len(calls)), end: len(calls), room: maxBytes}
	r.scripts = l.scripts.Compile(ctx, func() command.Tx { return l.group.ReadTx() }, calls)
	for i := range calls {
		if d := l.lookAhead(calls[i]); d != nil {
			if r.ahead == nil {
				r.ahead = map[int]*deletion{}
			}
			r.ahead[i] = d
		}
	}
	return r
}

// evaluate runs command i, unless the run has ended.
func (r *run) evaluate(tx command.WholeTx, i int) {
	if i >= r.end {
		return
	}
	switch {
	case readsMuch(tx, r.calls[i]):
		r.why = runHeavy
	case i == 0 && len(r.calls) > 1:
		r.began = time.Now()
	case i > 0 && time.Since(r.began) > maxRunTime:
		r.why = runLong
	}
	if r.why != runDone || r.room <= 0 {
		r.end = i
		return
	}
	call := r.calls[i]
	if d := r.ahead[i]; d != nil {
		call = d.remaining(tx)
	}
	if mayReadNodes(call.Spec) {
		ration := &rationed{WholeTx: tx}
		if r.replies[i] = call.Run(ration, r.scripts); ration.exceeded {
			r.why, r.end = runHeavy, i
			return
		}
	} else {
		r.replies[i] = call.Run(tx, r.scripts)
	}
	r.room -= r.replies[i].Size()
}

// outcome returns the results of local.propose, given those of Group.Propose.
func (r *run) outcome(errs []error) (replies []command.Reply, refused bool, why runEnd) {
	if errs == nil {
		return r.replies[:r.end], false, r.why
	}
	replies, refused = withOutcomes(r.replies[:r.end], errs[:r.end])
	if refused || len(replies) < r.end {
		return replies, refused, runDone
	}
	return replies, refused, r.why
}

const (
	// heavyKeys and heavyBytes limit how many keys and bytes a command may read in the proposer.
	// Reading that much takes about a tenth of a millisecond.
	heavyKeys  = 512
	heavyBytes = 256 << 10
)

// readsMuch reports whether a command that reads several keys would hold the proposer up.
func readsMuch(tx command.Tx, call command.Call) bool {
	if call.Spec.Class != command.Read {
		return false
	}
	if call.Spec.Is(command.Computes) {
		return true
	}
	keys := 0
	for range call.Spec.KeysOf(call.Args) {
		if keys++; keys > heavyKeys {
			return true
		}
	}
	if keys < 2 {
		return false
	}
	bytes := 0
	for i := range call.Spec.KeysOf(call.Args) {
		meta, _ := tx.Lookup(keyspace.InDatabase(call.DB, call.Args[i]))
		if bytes += meta.ValueLen; bytes > heavyBytes {
			return true
		}
	}
	return false
}

// withOutcomes replaces the replies of failed commands by their errors. It leaves out the commands
// at the end that this node did not accept, because another leader can take them.
func withOutcomes(replies []command.Reply, errs []error) (_ []command.Reply, refused bool) {
	taken := len(replies)
	for taken > 0 && notTaken(errs[taken-1]) {
		taken--
	}
	last := taken // the commands from this index on were certainly not applied
	for last > 0 && cluster.Definite(errs[last-1]) {
		last--
	}
	for i, err := range errs[:taken] {
		switch {
		case err == nil:
		case i < last && cluster.Definite(err):
			replies[i] = command.NotAppliedOutOfOrder(Reason(err))
		default:
			replies[i] = errorReply(err)
		}
	}
	return replies[:taken], last < taken
}

// maxRunBytes limits how much one run adds to the log. Between two runs, the proposer can take the
// writes of other clients.
const maxRunBytes = 4 << 20

// next returns how many commands the first run has, and whether it goes through the proposer. bytes
// is an estimate of what the run adds to the log. It exceeds maxRunBytes only if the first command
// alone does.
func (l local) next(calls []command.Call) (n int, writes bool, bytes int64) {
	write := first(calls, command.Write)
	n = first(calls, command.ReadAll)
	if write == len(calls) || n < write {
		return write, false, 0
	}
	// Reads that precede the first write go through the proposer too, which saves a confirmation
	// round.
	for i := range n {
		if calls[i].Spec.Class != command.Write {
			continue
		}
		more := int64(calls[i].EffectBytes(l.present))
		if i > 0 && bytes+more > maxRunBytes {
			return i, true, bytes
		}
		bytes += more
	}
	return n, true, bytes
}

// present(key) returns the length of the key's value, or 0 if the key does not exist.
func (l local) present(key []byte) int {
	meta, _ := l.group.ReadTx().Lookup(key)
	return meta.ValueLen
}

// notTaken reports whether an operation was refused because this node does not lead. Another node
// can accept such an operation.
func notTaken(err error) bool {
	return errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrNoLeader)
}

// read evaluates a run of reads on the store, until there are maxBytes of replies. If this node has
// a lease that still holds after the last read, the replies are valid. Otherwise the node must
// confirm that it leads before it reads, and must still lead afterwards. If it does not, read
// returns no replies, and the caller may try again: at the next leader, or here when a majority
// answers again.
func (l local) read(ctx context.Context, calls []command.Call, maxBytes int) []command.Reply {
	if held := l.group.Lease(ctx); held != nil {
		if replies := l.evaluateReads(ctx, calls, maxBytes); held() {
			return replies
		}
	}
	term := l.group.LeaderTerm()
	if term == 0 || l.group.ConfirmLeader(ctx) != nil {
		return nil
	}
	replies := l.evaluateReads(ctx, calls, maxBytes)
	if l.group.LeaderTerm() != term {
		return nil
	}
	return replies
}

func (l local) evaluateReads(ctx context.Context, calls []command.Call, maxBytes int) []command.Reply {
	tx := l.reader(l.group.ReadTx())
	replies := make([]command.Reply, 0, len(calls))
	timed := false // whether an empty entry has brought the time in the log up to date
	for len(replies) < len(calls) && maxBytes > 0 {
		call := &calls[len(replies)]
		reply := l.evaluate(tx, call)
		if tx.SawExpired() {
			seen := tx.ReadTx
			tx.ReadTx = l.group.ReadTx() // resets SawExpired
			if call.Spec.Class == command.Read {
				if !l.removeExpired(ctx, calls[len(replies):], seen) {
					break
				}
				continue
			}
			if !timed { // KEYS and similar commands use the time in the log, so update it
				timed = true
				if l.group.Propose(ctx, 1, 0, func(command.WholeTx, int) {}) == nil {
					continue
				}
			}
		}
		replies = append(replies, reply)
		maxBytes -= reply.Size()
	}
	return replies
}

// removeExpired deletes all expired keys that the commands in calls read. Otherwise these keys
// could come back on a leader whose clock is behind. It proposes all keys together, because each
// proposal takes as long as a write. The transaction seen knows the keys that the first command has
// read without naming them, as SORT_RO does.
func (l local) removeExpired(ctx context.Context, calls []command.Call, seen ReadTx) (done bool) {
	expired := seen.ExpiredKeys()
	size := int64(0)
	tx := l.group.ReadTx()
	for i := range calls {
		if calls[i].Spec.Class != command.Read {
			continue
		}
		for at := range calls[i].Spec.KeysOf(calls[i].Args) {
			key := keyspace.InDatabase(calls[i].DB, calls[i].Args[at])
			if tx.Lookup(key); tx.SawExpired() {
				expired = append(expired, key)
				size += int64(len(key))
				tx = l.group.ReadTx() // resets SawExpired
			}
		}
	}
	if len(expired) == 0 { // they are deleted already
		return true
	}
	errs := l.group.Propose(ctx, len(expired), size, func(tx command.WholeTx, i int) {
		tx.Lookup(expired[i]) // the proposer deletes an expired key when it is looked up
	})
	return errs == nil
}

func repliesBytes(replies []command.Reply) int {
	n := 0
	for i := range replies {
		n += replies[i].Size()
	}
	return n
}

package executor

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/wait"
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
//   - A run ends before a write that takes long, or that a long command holds (long.go).
type local struct {
	group   Group
	scripts *eval.Engine
	cpu     *cpulimit.Limiter
	long    *longCommands
	large   *largeReplies // large may be nil in tests.

	dryRuns  *dryRuns // dryRuns may be nil in tests.
	observer observer
	tokens   *delivery.Tokens
}

// observer is Config.Evaluated.
type observer func(command string)

// note reports that a call is evaluated. A transaction counts as its commands.
func (o observer) note(call *command.Call) {
	if o == nil {
		return
	}
	queued := call.Queued()
	if queued == nil {
		o(call.Spec.Name)
	}
	for i := range queued {
		o(queued[i].Spec.Name)
	}
}

// run executes calls and returns the replies to a prefix. It stops early if this node does not
// lead, if the replies reach maxBytes, or if the next run would begin after the deadline. The rest
// was certainly not executed.
func (l local) run(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	all := len(calls) // a refusal holds for all of them
	switch n := l.beforeUnordered(calls); n {
	case all:
	case 0:
		return fill(nil, all, command.NotApplied(command.ErrUnordered.Error()))
	default:
		calls = calls[:n]
	}
	why := runDone // why the last run has ended
	return inRuns(calls, all, maxBytes, limit, func(left []command.Call, maxBytes int) (got []command.Reply, refused, goOn bool) {
		n, writes, bytes := nextRun(left, l.effectBytes)
		switch {
		case why == runSlow:
			n = 1
			why = runDone
			got, refused = l.runLong(ctx, left[0], maxBytes, limit.Budget)
			limit.Renew()
		case why == runHeavy:
			n = 1
			why = runDone
			got = l.read(ctx, left[:n], maxBytes, limit)
		case writes:
			got, refused, why = l.propose(ctx, left[:n], bytes, maxBytes, limit)
		default:
			why = runDone
			got = l.read(ctx, left[:n], maxBytes, limit)
		}
		return got, refused, len(got) == n || why != runDone
	})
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
	runDone   runEnd = iota // if it has commands left, the batch ends
	runHeavy                // the next command reads too much for the proposer
	runYields               // the rest must wait for the writes of other clients
	runSlow                 // the next command must run beside the proposer
	runHeld                 // the next command must wait for a long command
	runCold                 // the next command needs a dry run first
)

// maxRunTime is how long the proposer begins commands of one run.
const maxRunTime = 50 * time.Millisecond

// propose passes a run to the proposer. bytes is an estimate of what the run adds to the log.
// propose stops early when there are maxBytes of replies, and for the reasons in runEnd. It returns
// the replies to the commands that this node accepted as the leader. If refused is true, the last
// of these commands was certainly not applied. After runHeld, the long command has ended.
func (l local) propose(ctx context.Context, calls []command.Call, bytes int64, maxBytes int, limit *try) (replies []command.Reply, refused bool, why runEnd) {
	runs := []run{l.newRun(ctx, calls, maxBytes)}
	l.prefetchWrites(ctx, limit.TryDeadline(), runs)
	r := &runs[0]
	errs := l.group.Offer(ctx, Proposal{
		N: len(calls), Eval: r.evaluate, Bytes: bytes, Renews: command.OnlyRenew(calls),
		Deadline: limit.TryDeadline(), OutcomeTimeout: limit.OutcomeTimeout(),
	})
	replies, refused, why = r.outcome(errs)
	switch why {
	case runHeld:
		limit.beforeHold()
		ended := l.holdClient(ctx, r.heldBy, limit.Client, calls[r.end])
		if !ended {
			return replies, false, runDone
		}
		hasTime := limit.afterHold(wait.DecodeHold(r.heldBy))
		if !hasTime {
			replies = append(replies, command.OutOfMemory())
		}
	case runSlow:
		limit.Renew()
	}
	return replies, refused, why
}

// run has the commands of one client that go through the proposer together. The proposer's
// goroutine owns it until Propose returns.
type run struct {
	calls    []command.Call
	replies  []command.Reply
	scripts  command.Interpreter
	long     *longCommands
	large    *largeReplies
	observer observer
	dryRuns  *dryRuns
	tokens   *delivery.Tokens

	presumedWarm []bool // presumedWarm is nil, or has txenv.Env.PresumedWarm for each call.

	end    int // The commands from this index on are left out.
	room   int // The replies may take this many more bytes.
	began  time.Time
	why    runEnd
	heldBy uint64 // heldBy is an encoded wait.Hold, if why is runHeld.

	// tx and at are the arguments of execute. They are fields so that attempt is allocated only once.
	tx      Tx
	at      int
	attempt func()
}

// newRun does the work that need not hold the proposer up.
func (l local) newRun(ctx context.Context, calls []command.Call, maxBytes int) run {
	r := run{calls: calls, replies: make([]command.Reply, len(calls)), end: len(calls), room: maxBytes, long: l.long, large: l.large}
	r.observer = l.observer
	r.dryRuns = l.dryRuns
	r.tokens = l.tokens
	r.scripts = l.scripts.Compile(ctx, func() command.Tx { return l.group.ReadTx() }, calls)
	return r
}

// evaluate runs command i, unless the run has ended.
func (r *run) evaluate(tx Tx, i int) {
	if i >= r.end {
		return
	}
	if i == 0 && len(r.calls) > 1 {
		r.began = time.Now()
	} else if i > 0 && time.Since(r.began) > maxRunTime {
		r.why = runYields
	}
	ended := r.why != runDone || r.room <= 0 || needsSteps(r.replies[:i])
	if ended {
		r.end = i
		return
	}
	r.tx = tx
	r.at = i
	if r.attempt == nil {
		r.attempt = r.execute
	}
	v := tx.Attempt(r.attempt)
	foundCold := r.learnMisses(tx, i)
	switch {
	case v.Damaged:
		r.endBefore(i, runDone) // the rest goes to the next leader
	case v.HeldBy != 0:
		r.hold(i, v.HeldBy)
	case foundCold:
		r.endBefore(i, runCold)
	case v.Slow && r.calls[i].Spec.Class == command.Write:
		r.endBefore(i, runSlow)
	case v.Slow || r.why == runHeavy:
		r.endBefore(i, runHeavy)
	default:
		r.room -= r.replies[i].Size()
	}
}

// execute runs the present command, unless it reads too much.
func (r *run) execute() {
	tx := r.tx
	call, reply := &r.calls[r.at], &r.replies[r.at]
	if env := tx.Env(); env.Claim != nil {
		env.PresumedWarm = r.presumedWarm != nil && r.presumedWarm[r.at]
		env.Tokens = r.tokens
		env.Claim.Shortage = &r.long.shortage
		env.Claim.Begin(r.large.memory())
		if r.large != nil && tx.Timing() == command.Long {
			env.Replies = r.large
		}
	}
	if r.long.all && call.Spec.Class == command.Write {
		takenBack := tx.Spend(math.MaxInt32 / 2)
		if takenBack {
			return
		}
	}
	r.observer.note(call)
	switch {
	case readsMuch(tx, *call):
		r.why = runHeavy
	case mayReadNodes(call.Spec):
		ration := &rationed{Tx: tx}
		*reply = call.Run(ration, r.scripts)
		if ration.exceeded {
			r.why = runHeavy
		}
	default:
		*reply = call.Run(tx, r.scripts)
	}
}

// endBefore leaves command i and all later ones out of the run.
func (r *run) endBefore(i int, why runEnd) {
	r.end = i
	r.why = why
}

// hold ends the run before command i, which must wait for a long command.
func (r *run) hold(i int, id uint64) {
	r.endBefore(i, runHeld)
	r.heldBy = id
	r.long.held.Add(1)
}

// outcome returns the results of local.propose, given those of Group.Propose.
func (r *run) outcome(errs []error) (replies []command.Reply, refused bool, why runEnd) {
	if errs == nil {
		return r.replies[:r.end], false, r.why
	}
	// Attempt has dealt with frozen keys, so these operations were never evaluated.
	if i := slices.IndexFunc(errs[:r.end], func(err error) bool { return errors.Is(err, cluster.ErrHeld) }); i >= 0 {
		r.hold(i, 0)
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
		keys++
		if keys > heavyKeys {
			return true
		}
	}
	if keys < 2 {
		return false
	}
	bytes := 0
	for i := range call.Spec.KeysOf(call.Args) {
		meta, _ := tx.Lookup(keyspace.InDatabase(call.DB, call.Args[i]))
		bytes += meta.ValueLen
		if bytes > heavyBytes || meta.Kind == keyspace.Pieces {
			return true
		}
	}
	return false
}

// withOutcomes replaces the replies of failed commands by their errors. It leaves out the commands
// at the end that this node did not accept, because another leader can take them.
func withOutcomes(replies []command.Reply, errs []error) (_ []command.Reply, refused bool) {
	for i, err := range errs {
		if errors.Is(err, cluster.ErrNoMemory) { // a final reply: the commands after it go on
			replies[i] = command.OutOfMemory()
			errs[i] = nil
		}
	}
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

// nextRun returns how many commands the first run has, and whether it goes through the proposer.
// bytes is an estimate of what the run adds to the log. It exceeds maxRunBytes only if the first
// command alone does.
func nextRun(calls []command.Call, effectBytes func(*command.Call) int) (n int, writes bool, bytes int64) {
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
		more := int64(effectBytes(&calls[i]))
		if i > 0 && bytes+more > maxRunBytes {
			return i, true, bytes
		}
		bytes += more
	}
	return n, true, bytes
}

// effectBytes estimates how much a write adds to the log, by what is applied on this node.
func (l local) effectBytes(call *command.Call) int {
	return call.EffectBytesOn(func() command.Tx { return l.group.ReadTx() })
}

// notTaken reports whether an operation was refused because this node does not lead. Another node
// can accept such an operation.
func notTaken(err error) bool {
	return errors.Is(err, cluster.ErrNotLeader) || errors.Is(err, cluster.ErrNoLeader)
}

func repliesBytes(replies []command.Reply) int {
	n := 0
	for i := range replies {
		n += replies[i].Size()
	}
	return n
}

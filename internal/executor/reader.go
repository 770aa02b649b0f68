package executor

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// reader is the transaction of commands that read. Package cpulimit limits how many commands read
// much at the same time.
type reader struct {
	ReadTx
	slot  cpulimit.Slot
	began time.Time // began is when the command first called Scan.
	bytes int       // bytes counts what it has read from collections since its last CPU slot.
	// fieldsAt, unless it is 0, is the time of a command that runs again because fields have expired.
	// With a later time, it might never end on a hash in which one expires every millisecond.
	fieldsAt int64
	ahead    int // local.readAhead has dealt with the reads before this index.

	large    *largeReplies
	building bool // The command has filled large.building.
	claim    headroom.Claim
	env      txenv.Env
}

// Env implements command.Tx.
func (r *reader) Env() *txenv.Env { return &r.env }

// Now implements command.Tx.
func (r *reader) Now() int64 { return cmp.Or(r.fieldsAt, r.ReadTx.Now()) }

func (l local) reader(tx ReadTx) *reader {
	r := &reader{slot: l.cpu.Slot(), large: l.large}
	r.env = txenv.Env{Claim: &r.claim, Replies: r}
	r.claim.Pause = r.slot.End
	r.use(tx)
	return r
}

// use makes tx the transaction that r reads.
func (r *reader) use(tx ReadTx) {
	r.ReadTx = tx
	inner := tx.Env()
	if r.env.KeepsExpired {
		inner.KeepsExpired = true
		r.env.LoggedTime = inner.LoggedTime
	}
	if inner.Keys != nil {
		r.env.Keys = r
	}
	if disk := diskOf(tx); disk != nil {
		disk.SetSlot(&r.slot)
		r.env.Disk = disk
	}
}

// evaluate runs a command that reads.
func (l local) evaluate(r *reader, call *command.Call) command.Reply {
	defer r.slot.End()
	defer r.endBuilding()
	l.large.memory().BeforeRead()
	r.claim.Begin(l.large.memory())
	defer r.claim.End()
	r.began = time.Time{}
	r.bytes = 0
	if call.Spec.Is(command.Computes) {
		r.slot.Take()
	}
	l.observer.note(call)
	reply := call.Run(r, l.scripts)
	if r.claim.Refused() {
		r.endBuilding()
		mayRetry := r.claim.Retry()
		if mayRetry {
			reply = call.Run(r, l.scripts)
		}
	}
	if r.sawDamage() { // a script may have caught the error
		return command.NotApplied("this node's data is damaged; ask another node")
	}
	if r.claim.Refused() { // the command may have taken the failed read for damage
		return command.Err("ERR not applied: " + headroom.ErrShort.Error())
	}
	l.large.memory().AfterRead(reply.Size())
	return reply
}

// sawDamage reports whether a read has met damage, and must be left to another node.
func (r *reader) sawDamage() bool {
	tx, ok := r.ReadTx.(*cluster.ReadTx)
	return ok && tx.SawDamage()
}

// A command that reads a value of more than largeValue bytes takes a CPU slot.
const largeValue = 1 << 20

func (r *reader) Get(key []byte) ([]byte, command.Meta, bool, error) {
	value, meta, ok, err := r.ReadTx.GetUpTo(key, largeValue)
	if errors.Is(err, command.ErrTooMuch) {
		// Queue for memory first. Otherwise many reads would each hold a value while they wait for
		// their next CPU slot.
		admitted := r.claim.Queue()
		if !admitted {
			return nil, command.Meta{}, false, headroom.ErrShort
		}
		r.slot.Take()
		value, meta, ok, err = r.ReadTx.Get(key)
	}
	fits := r.took(value, meta)
	if !fits {
		return nil, command.Meta{}, false, headroom.ErrShort
	}
	return value, meta, ok, err
}

func (r *reader) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	if to-from > largeValue { // Get queues for the memory
		value, meta, ok, err := r.Get(key)
		return command.PartOf(value, from, to), meta, ok, err
	}
	part, meta, ok, err := r.ReadTx.GetPart(key, from, to)
	fits := r.took(part, meta)
	if !fits {
		return nil, command.Meta{}, false, headroom.ErrShort
	}
	return part, meta, ok, err
}

// took counts bytes that the command has read. It returns false if the node has no memory for them.
func (r *reader) took(value []byte, meta command.Meta) (fits bool) {
	fits = r.claim.Took(len(value))
	if !fits {
		return false
	}
	if meta.Kind != keyspace.String || len(value) < meta.ValueLen {
		r.bytes += len(value) + recordCost
		if r.bytes > heavyBytes {
			r.bytes = 0
			r.slot.Take()
		}
	}
	return true
}

// recordCost is the time that it takes to find a record, expressed in bytes that could be read.
const recordCost = heavyBytes / heavyKeys

// mayReadNodes reports whether a command only reads, and its arguments may not show how much.
func mayReadNodes(spec *command.Spec) bool {
	return spec.Class == command.Read && spec.Group != "string" && spec.Group != "bitmap"
}

// rationed is the transaction of such a command in the proposer. Once the command has met a
// collection, it may read heavyBytes. Beyond that it fails, and must run again on the store.
type rationed struct {
	command.Tx
	bytes    int
	exceeded bool
}

func (r *rationed) Get(key []byte) ([]byte, command.Meta, bool, error) {
	return r.GetPart(key, 0, math.MaxInt)
}

func (r *rationed) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	if meta, _ := r.Lookup(key); meta.Kind != keyspace.String || r.bytes > 0 {
		r.bytes += min(meta.ValueLen, to-from) + recordCost
	}
	r.exceeded = r.bytes > heavyBytes
	if r.exceeded {
		return nil, command.Meta{}, false, command.ErrTooMuch
	}
	return r.Tx.GetPart(key, from, to)
}

func (r *reader) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	if len(keys) < heavyKeys {
		values, err := r.ReadTx.GetAll(keys, min(maxBytes, heavyBytes))
		if maxBytes <= heavyBytes || !errors.Is(err, command.ErrTooMuch) {
			return values, err
		}
	}
	r.slot.Take()
	return r.ReadTx.GetAll(keys, maxBytes)
}

func (r *reader) Count(keys [][]byte) (int, error) {
	if len(keys) >= heavyKeys {
		r.slot.Take()
	}
	return r.ReadTx.Count(keys)
}

// Walk implements command.Tx. It ends before it takes values for which the node has no memory.
func (r *reader) Walk(prefix, from []byte, visit func(key []byte, m command.Meta) command.Step) (revision uint64, values [][]byte, err error) {
	admitted := r.claim.Queue()
	if !admitted {
		return 0, nil, headroom.ErrShort
	}
	pause := r.claim.Pause
	r.claim.Pause = nil // commits wait during a walk
	defer func() { r.claim.Pause = pause }()
	size, largest := 0, 0
	revision, values, err = r.ReadTx.Walk(prefix, from, func(key []byte, m command.Meta) command.Step {
		step := visit(key, m)
		if !step.Take {
			return step
		}
		size += m.ValueLen
		largest = max(largest, m.ValueLen)
		fits := r.claim.Expects(size - largest) // one value always fits
		if !fits {
			return command.Step{Stop: true}
		}
		return step
	})
	r.claim.Took(size)
	if r.claim.Refused() {
		return 0, nil, headroom.ErrShort
	}
	return revision, values, err
}

// Scan implements command.Tx. Commands call it for a few keys at a time.
func (r *reader) Scan(cursor uint64, count int, fn func(key []byte, m command.Meta)) (next uint64) {
	if r.began.IsZero() {
		r.began = time.Now()
	} else if time.Since(r.began) > time.Millisecond {
		r.slot.Take()
	}
	return r.ReadTx.Scan(cursor, count, fn)
}

// EachKey implements txenv.Keys.
func (r *reader) EachKey(prefix []byte, inOrder bool, fn func(key []byte) (more bool)) error {
	if !inOrder && r.Len() >= heavyKeys { // fn may be called for none of them
		r.slot.Take()
	}
	work := 0
	return r.ReadTx.Env().Keys.EachKey(prefix, inOrder, func(key []byte) bool {
		work += len(key) + recordCost
		if work > heavyBytes {
			work = 0
			r.slot.Take()
		}
		return fn(key)
	})
}

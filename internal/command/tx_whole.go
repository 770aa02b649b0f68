package command

// Releases have promised the method set of Tx, so it cannot grow. WholeTx has all that commands
// need. This file is the only place that looks for methods at run time.

import (
	"errors"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// WholeTx is the transaction that a node gives its commands. Every transaction of the product
// implements it, and a wrapper embeds it. It is not meant for other programs, and will get more
// methods.
type WholeTx interface {
	Tx
	beyondTx
}

// beyondTx has the methods of WholeTx that Tx lacks.
type beyondTx interface {
	Walker
	receipt.Book

	// Write is Put for a record that is not a string. Unlike Put and Delete, it does not hand the
	// nodes of the head that it replaces to the trash, and it is allowed on a full disk.
	Write(key, value []byte, expireAt int64, kind keyspace.Kind) error
	// Flush deletes all records of a scope at once. It needs feature level 2.
	Flush(scope keyspace.Scope) error
	// NoteGrowth tells that the command needs more space, so that a full disk refuses it.
	NoteGrowth()
	// Abort takes back what a command has written before it broke off with an error.
	Abort()
	// HoldSnapshot makes all further reads see one read snapshot, until ReleaseSnapshot.
	HoldSnapshot()
	ReleaseSnapshot()
	// NodeCache returns the cache for the nodes of collections, or nil. Call.Run releases it.
	NodeCache() *tree.Cache
	// KeysByDatabase counts the clients' keys. It may include expired ones.
	KeysByDatabase() [keyspace.Databases]int
	// Events returns the value of notify-keyspace-events.
	Events() note.Setting
	// Note adds a copy of a note to the transaction.
	Note(n note.Note)
	// SetWriter says which client makes the next changes; 0 stands for any.
	SetWriter(writer uint64)
	// Database returns the number of the database whose keys the transaction shows.
	Database() int
	// Bounds returns the limits of the innermost transaction or script, or nil outside of them.
	Bounds() *Bounded

	// Spend counts work that the transaction does not see, in steps of about one lookup. If it
	// returns true, the command must end. Its reply and its effects are then ignored. The other
	// methods count their own work, and end the command with panic(reply).
	Spend(steps int) (stop bool)
	// Timing says what Spend does.
	Timing() Timing
	// Later calls fn as soon as it is certain that the command will not be evaluated again. That is
	// for what cannot be taken back, such as a line in the log.
	Later(fn func())
}

// Timing says who limits the time of a command.
type Timing uint8

// The timings.
const (
	Untimed Timing = iota // Spend never ends the command
	Short                 // other writes wait; after a few milliseconds, it is evaluated again as Long
	Long                  // it runs beside other writes, up to a limit of many seconds
)

// spendBytes are read, copied or compared in one step.
const spendBytes = 16 << 10

// spend counts one step that handles n bytes. It may end the command.
func spend(tx WholeTx, n int) { spendSteps(tx, 1+n/spendBytes) }

// spendSteps is Spend, and ends the command if it must. A command calls it before work that cannot
// be interrupted.
func spendSteps(tx Tx, steps int) {
	if Whole(tx).Spend(steps) {
		panic(*refuse("the command was interrupted"))
	}
}

// Whole returns tx with all methods of WholeTx. A transaction of the product has them already. For
// that of another program, Whole adds those that it lacks; see partialTx.
func Whole(tx Tx) WholeTx {
	if whole, ok := tx.(WholeTx); ok {
		return whole
	}
	return partialTx{tx}
}

// partialTx adapts a Tx of another program. Each method uses the method of that name in the Tx, or
// in one that it wraps. Without that method, the Tx lacks the feature: it has no order, receipts,
// collections, databases or events, and does not take back a command that breaks off.
type partialTx struct{ Tx }

var errNoReceipts = errors.New("this store keeps no receipts")

// as looks for an optional interface in tx. A Tx that wraps another one returns it from Unwrap.
func as[T any](tx Tx) (found T, ok bool) {
	for {
		if found, ok = tx.(T); ok {
			return found, true
		}
		wrapper, wraps := tx.(interface{ Unwrap() Tx })
		if !wraps {
			return found, false
		}
		tx = wrapper.Unwrap()
	}
}

// envOf returns the environment through which a command reaches its node. A Tx of another program
// has none, but may offer some of its services as methods.
func envOf(tx Tx) (env txenv.Env) {
	if held := txenv.Find(tx); held != nil {
		return *held
	}
	env.Values, _ = as[txenv.Values](tx)
	env.Replies, _ = as[Roomy](tx)
	env.Leases, _ = as[txenv.Leases](tx)
	return env
}

// replyRoom returns 0 unless a reply may be longer than maxReplyBytes.
func replyRoom(tx Tx) int {
	if replies := envOf(tx).Replies; replies != nil {
		return replies.ReplyRoom()
	}
	return 0
}

// checkLength returns the error of Put if no value may be this long.
func checkLength(tx Tx, valueBytes int) error {
	if values := envOf(tx).Values; values != nil {
		return values.CheckLength(valueBytes)
	}
	return nil
}

func (p partialTx) Unwrap() Tx { return p.Tx }

func (p partialTx) Walk(prefix, from []byte, visit func(key []byte, m Meta) Step) (revision uint64, values [][]byte, err error) {
	if t, ok := as[Walker](p.Tx); ok {
		return t.Walk(prefix, from, visit)
	}
	return 0, nil, ErrUnordered
}

func (p partialTx) Receipt(ticket receipt.Ticket) (r receipt.Receipt, replyBytes int, err error) {
	if t, ok := as[receipt.Book](p.Tx); ok {
		return t.Receipt(ticket)
	}
	return r, 0, errNoReceipts
}

func (p partialTx) PutReceipt(key []byte, r receipt.Receipt) {
	if t, ok := as[receipt.Book](p.Tx); ok {
		t.PutReceipt(key, r)
	}
}

func (p partialTx) SetReceiptObserver(w receipt.Observer) {
	if t, ok := as[receipt.Book](p.Tx); ok {
		t.SetReceiptObserver(w)
	}
}

func (p partialTx) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	type writer interface {
		Write(key, value []byte, expireAt int64, kind keyspace.Kind) error
	}
	if t, ok := as[writer](p.Tx); ok {
		return t.Write(key, value, expireAt, kind)
	}
	return errors.New("collections cannot be written here")
}

func (p partialTx) Flush(scope keyspace.Scope) error {
	if t, ok := as[interface{ Flush(keyspace.Scope) error }](p.Tx); ok {
		return t.Flush(scope)
	}
	return errors.New("so many keys cannot be flushed here")
}

func (p partialTx) NoteGrowth() {
	if t, ok := as[interface{ NoteGrowth() }](p.Tx); ok {
		t.NoteGrowth()
	}
}

func (p partialTx) Abort() {
	if t, ok := as[interface{ Abort() }](p.Tx); ok {
		t.Abort()
	}
}

func (p partialTx) HoldSnapshot() {
	if t, ok := as[interface{ HoldSnapshot() }](p.Tx); ok {
		t.HoldSnapshot()
	}
}

func (p partialTx) ReleaseSnapshot() {
	if t, ok := as[interface{ ReleaseSnapshot() }](p.Tx); ok {
		t.ReleaseSnapshot()
	}
}

func (p partialTx) NodeCache() *tree.Cache {
	if t, ok := as[interface{ NodeCache() *tree.Cache }](p.Tx); ok {
		return t.NodeCache()
	}
	return nil
}

func (p partialTx) KeysByDatabase() (keys [keyspace.Databases]int) {
	type counter interface {
		KeysByDatabase() [keyspace.Databases]int
	}
	if t, ok := as[counter](p.Tx); ok {
		return t.KeysByDatabase()
	}
	if t, ok := as[interface{ VisibleLen() int }](p.Tx); ok {
		keys[0] = t.VisibleLen()
		return keys
	}
	// Count again if the number of hidden keys has changed meanwhile. They are never deleted, so
	// the same number means the same keys.
	for hidden := -1; ; {
		all := p.Len()
		now, err := p.Count(Reserved)
		must(err)
		if now == hidden {
			keys[0] = all - hidden
			return keys
		}
		hidden = now
	}
}

// notebook is a Tx whose log entry can carry notes.
type notebook interface {
	Events() note.Setting
	Note(n note.Note)
}

func (p partialTx) Events() note.Setting {
	if t, ok := as[notebook](p.Tx); ok {
		return t.Events()
	}
	return 0
}

func (p partialTx) Note(n note.Note) {
	t, ok := as[notebook](p.Tx)
	if !ok {
		panic(*refuse("messages cannot be published here"))
	}
	t.Note(n)
}

func (p partialTx) SetWriter(writer uint64) {
	if t, ok := as[interface{ SetWriter(writer uint64) }](p.Tx); ok {
		t.SetWriter(writer)
	}
}

func (p partialTx) Database() int {
	if t, ok := as[WholeTx](p.Tx); ok {
		return t.Database()
	}
	return 0
}

func (p partialTx) Bounds() *Bounded {
	if t, ok := as[WholeTx](p.Tx); ok {
		return t.Bounds()
	}
	return nil
}

func (p partialTx) Spend(steps int) (stop bool) {
	t, ok := as[WholeTx](p.Tx)
	return ok && t.Spend(steps)
}

func (p partialTx) Timing() Timing {
	if t, ok := as[WholeTx](p.Tx); ok {
		return t.Timing()
	}
	return Untimed
}

func (p partialTx) Later(fn func()) {
	if t, ok := as[WholeTx](p.Tx); ok {
		t.Later(fn)
		return
	}
	fn()
}

package commandtest

// These methods of command.Tx need a node. A test that wants one of them embeds a Memory, and
// replaces the method.

import (
	"errors"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// Env returns an environment that only limits the length of values.
func (m *Memory) Env() *txenv.Env { return &m.env }

// Receipt fails.
func (*Memory) Receipt(receipt.Ticket) (r receipt.Receipt, replyBytes int, err error) {
	return r, 0, errors.New("this store keeps no receipts")
}

// Flush fails.
func (*Memory) Flush(keyspace.Scope) error { return errors.New("so many keys cannot be flushed here") }

// Note ends the command.
func (*Memory) Note(note.Note) { panic(command.Err("ERR messages cannot be published here")) }

// Later calls fn at once.
func (*Memory) Later(fn func()) { fn() }

// PutReceipt does nothing.
func (*Memory) PutReceipt([]byte, receipt.Receipt) {}

// SetReceiptObserver does nothing.
func (*Memory) SetReceiptObserver(receipt.Observer) {}

// NoteGrowth does nothing.
func (*Memory) NoteGrowth() {}

// Abort takes nothing back.
func (*Memory) Abort() {}

// HoldSnapshot does nothing, because commands run one at a time.
func (*Memory) HoldSnapshot() {}

// ReleaseSnapshot does nothing.
func (*Memory) ReleaseSnapshot() {}

// SetWriter does nothing.
func (*Memory) SetWriter(uint64) {}

// Events asks for no events.
func (*Memory) Events() note.Setting { return 0 }

// Spend never ends the command.
func (*Memory) Spend(int) (stop bool) { return false }

// Timing returns command.Untimed.
func (*Memory) Timing() command.Timing { return command.Untimed }

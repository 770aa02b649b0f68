package command

import (
	"cmp"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// MaxKeyBytes is 64 KiB - 1: the engine keeps the length of a key in 16 bits.
	MaxKeyBytes = 64<<10 - 1
	// DefaultMaxValueBytes is 8 MiB: a follower must receive a whole value in one RPC.
	DefaultMaxValueBytes = 8 << 20
	// hardMaxValueBytes is Redis's proto-max-bulk-len, 512 MiB. No command builds a longer value,
	// so SETRANGE with a huge offset cannot exhaust the memory.
	hardMaxValueBytes = 512 << 20
	// MaxFunctionDumpBytes has room for all libraries of functions that a cluster may have.
	MaxFunctionDumpBytes = 33 << 20
	// leafBytes is about what a change of a collection logs besides its members.
	leafBytes = 1 << 10
)

// limitHint ends each refusal of a long value.
const limitHint = " (--max-value-bytes)"

// Check returns an error reply if a call must not run: if a key is reserved or too long, if a value
// is too long, or if the call could create an empty key. Otherwise it returns nil. A maxValueBytes
// of 0 means the default. The keys of a script are checked when the script uses them.
func Check(spec *Spec, args [][]byte, maxValueBytes int) *Reply {
	return checkArgs(spec, args, cmp.Or(maxValueBytes, DefaultMaxValueBytes))
}

func checkArgs(spec *Spec, args [][]byte, maxValueBytes int) *Reply {
	if spec.Script && spec.Name == "function|restore" {
		maxValueBytes = max(maxValueBytes, MaxFunctionDumpBytes)
	}
	next := 1 // the first argument that is not checked yet
	for i, access := range spec.KeysOf(args) {
		if spec.Script {
			break
		}
		if refused := checkValues(args[min(next, i):i], maxValueBytes); refused != nil {
			return refused
		}
		n := len(args[i])
		if keyspace.IsSetting(args[i]) {
			return errReserved()
		}
		if n > MaxKeyBytes && spec.Class != Write {
			return new(Err(fmt.Sprintf("ERR the key of %d bytes is too long, the limit is %d: no such key can exist", n, MaxKeyBytes)))
		}
		if n > MaxKeyBytes {
			return refuse("the key of %d bytes is too long, the limit is %d", n, MaxKeyBytes)
		}
		if n == 0 && access&creates != 0 {
			return refuse("a key must have at least one byte")
		}
		next = i + 1
	}
	if refused := checkValues(args[min(next, len(args)):], maxValueBytes); refused != nil {
		return refused
	}
	length := spec.reach.of(args)
	if spec.Is(cutsStrings) {
		length = limitedLength(length)
	}
	if length > int64(maxValueBytes) {
		return new(Err(spec.reach.tooFar.text + limitHint))
	}
	return nil
}

func checkValues(values [][]byte, maxBytes int) *Reply {
	for _, value := range values {
		if len(value) > maxBytes {
			return TooLong(len(value), maxBytes)
		}
	}
	return nil
}

// TooLong is the reply to a command with an argument that is longer than a value may be.
func TooLong(bytes, limit int) *Reply {
	return refuse("an argument of %d bytes is too long, the limit is %d"+limitHint, bytes, limit)
}

func refuse(format string, a ...any) *Reply {
	return new(Err("ERR not applied: " + fmt.Sprintf(format, a...)))
}

// refuseSize refuses a request or an answer, named by what, that is beyond a limit of size.
func refuseSize(what, format string, a ...any) *Reply {
	return refuse("%s", refusal.TooLarge.Text(what, fmt.Sprintf(format, a...)))
}

// EffectBytesOn estimates how much a write adds to the log. The function view returns the data as it
// is now.
func (c *Call) EffectBytesOn(view func() Tx) int {
	if c.Spec.Is(cutsStrings) && c.logsOnlyPieces(view()) {
		const opArgs = 4 // BITFIELD's operations have up to this many arguments, and so have the others
		return len(c.Args[len(c.Args)-1]) + max(len(c.Args)/opArgs, 1)*(tree.PieceBytes+leafBytes)
	}
	return c.EffectBytes(func(key []byte) int {
		tx := view()
		meta, _ := tx.Lookup(key)
		if meta.Kind != keyspace.Pieces || c.Spec.Is(setsOnlyExpiry) {
			return meta.ValueLen
		}
		length, _ := tree.StringLen(peekHead(tx, key), meta.Kind)
		return length
	})
}

// peekHead returns the record under a stored key, or nil instead of waiting for a cold disk.
func peekHead(tx Tx, key []byte) []byte {
	if disk, ok := tx.Env().Disk.(txenv.ReadDisk); ok && disk.Cold() {
		if _, cached := disk.Probe(key); !cached {
			return nil
		}
	}
	head, _, _, _ := tx.Get(key)
	return head
}

// logsOnlyPieces reports whether a call that changes a part meets a string in pieces, or makes one
// of a short string.
func (c *Call) logsOnlyPieces(tx Tx) bool {
	key := keyspace.InDatabase(c.DB, c.Args[1])
	meta, _ := tx.Lookup(key)
	if meta.Kind == keyspace.Pieces {
		_, hasBody := tree.BodyOf(peekHead(tx, key))
		return !hasBody
	}
	return meta.ValueLen < threshold.Bytes(cutAtBytes) && c.Spec.reach.of(c.Args) >= int64(threshold.Bytes(cutAtBytes))
}

// EffectBytes is EffectBytesOn for a store without strings in pieces. The function present returns
// the current length of the value under a stored key.
func (c *Call) EffectBytes(present func(key []byte) int) int {
	n := 0
	for _, arg := range c.Args {
		n += len(arg)
	}
	value := int(min(max(c.Spec.reach.of(c.Args), 0), hardMaxValueBytes))
	for i, access := range c.Spec.KeysOf(c.Args) {
		if access&logged != 0 {
			value = max(value, present(keyspace.InDatabase(c.DB, c.Args[i])))
		}
	}
	switch c.Spec.Group {
	case "sorted-set", "geo": // each member is stored twice
		return 2*(n+leafBytes) + value
	case "list", "hash", "set", "stream":
		return n + leafBytes + value
	}
	return n + value
}

// reach is the option of a row whose command can make a value longer than its arguments are.
type reach struct {
	// bytes returns how long the value must be to cover the range that the arguments name, or 0 for
	// arguments that the command will refuse.
	bytes  func(args [][]byte) int64
	tooFar Reply // if no value may be that long
}

func (r reach) apply(s *Spec) { s.reach = r }

func (r *reach) of(args [][]byte) int64 {
	if r.bytes == nil {
		return 0
	}
	return r.bytes(args)
}

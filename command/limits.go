package command

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/raftcask/raftcask/command/internal/rdb"
)

const (
	// MaxKeyBytes is 64 KiB - 1: the engine keeps the length of a key in 16 bits.
	MaxKeyBytes = 64<<10 - 1
	// DefaultMaxValueBytes is 8 MiB: a follower must receive a whole value in one RPC.
	DefaultMaxValueBytes = 8 << 20
	// hardMaxValueBytes is Redis's proto-max-bulk-len, 512 MiB. No command builds a longer value,
	// so SETRANGE with a huge offset cannot exhaust the memory.
	hardMaxValueBytes = 512 << 20
)

// Check returns an error reply if a call must not run: if a key is reserved or too long, if a value
// is too long, or if a write has an empty key. Otherwise it returns nil. A maxValueBytes of 0 means
// the default.
func Check(spec *Spec, args [][]byte, maxValueBytes int) *Reply {
	maxValueBytes = cmp.Or(maxValueBytes, DefaultMaxValueBytes)
	first, last, step := spec.Keys(len(args))
	for i := 1; i < len(args); i++ {
		n := len(args[i])
		if first != 0 && i >= first && i <= last && (i-first)%step == 0 {
			if isReserved(args[i]) {
				return refuse("this key is reserved")
			}
			if n > MaxKeyBytes && spec.Class != Write {
				return new(Err(fmt.Sprintf("ERR the key of %d bytes is too long, the limit is %d: no such key can exist", n, MaxKeyBytes)))
			}
			if n > MaxKeyBytes {
				return refuse("the key of %d bytes is too long, the limit is %d", n, MaxKeyBytes)
			}
			if n == 0 && spec.Class == Write {
				return refuse("a key must have at least one byte")
			}
		} else if n > maxValueBytes {
			return TooLong(n, maxValueBytes)
		}
	}
	if reach(spec, args) > int64(maxValueBytes) {
		r := errTooLong
		if spec.Group == "bitmap" {
			r = errBitOffset
		}
		return &r
	}
	return nil
}

// TooLong is the reply to a command with an argument that is longer than a value may be.
func TooLong(bytes, limit int) *Reply {
	return refuse("an argument of %d bytes is too long, the limit is %d", bytes, limit)
}

func refuse(format string, a ...any) *Reply {
	return new(Err("ERR not applied: " + fmt.Sprintf(format, a...)))
}

// rewriting has the commands whose effect contains the present value of their first key. So even
// one appended byte adds the whole value to the log.
var rewriting = map[string]bool{
	"append": true, "setrange": true, "setbit": true, "bitfield": true,
	"copy": true, "rename": true, "renamenx": true,
	"getex": true, "persist": true, "expire": true, "pexpire": true, "expireat": true, "pexpireat": true,
}

// EffectBytes estimates how much a write adds to the log. The function present returns the current
// length of a key's value.
func (c *Call) EffectBytes(present func(key []byte) int) int {
	n := 0
	for _, arg := range c.Args {
		n += len(arg)
	}
	value := int(min(reach(c.Spec, c.Args), hardMaxValueBytes))
	switch {
	case c.Spec.rewrites:
		value = max(value, present(c.Args[1]))
	case c.Spec.Name == "bitop":
		for _, source := range c.Args[3:] {
			value = max(value, present(source))
		}
	}
	return n + value
}

// reach returns how long a value must be to cover the range of a SETRANGE or bit command. For
// RESTORE it returns the decompressed length. It returns 0 for other commands, and for arguments
// that the command will refuse.
func reach(spec *Spec, args [][]byte) int64 {
	switch spec.Name {
	case "setrange":
		if offset, ok := ParseInt(args[2]); ok && len(args[3]) > 0 {
			return min(offset, math.MaxInt64-int64(len(args[3]))) + int64(len(args[3]))
		}
	case "setbit", "getbit":
		if offset, ok := ParseInt(args[2]); ok {
			return offset/8 + 1
		}
	case "bitfield", "bitfield_ro":
		ops, _ := parseFieldOps(args[2:])
		end := int64(0)
		for i := range ops {
			end = max(end, ops[i].end())
		}
		return (end + 7) / 8
	case "restore":
		d, _ := rdb.Parse(args[3])
		return int64(d.Len)
	}
	return 0
}

var (
	// ScriptsKey has the loaded scripts, in the interpreter's format.
	ScriptsKey = []byte("\x00raftcask:scripts")
	// UsersKey has the users (package acl).
	UsersKey = []byte("\x00raftcask:users")
	// ClockKey has the correction of the cluster's clock; see Correction.
	ClockKey = []byte("\x00raftcask:clock")
)

// Reserved has the keys that clients cannot see. Check refuses them, SCAN and similar commands omit
// them, DBSIZE does not count them, and FLUSHALL keeps them. Like all data, they are on every node,
// in snapshots and in backups.
var Reserved = [][]byte{ScriptsKey, UsersKey, ClockKey}

func isReserved(key []byte) bool {
	return len(key) > 0 && key[0] == 0 && slices.ContainsFunc(Reserved, func(r []byte) bool { return bytes.Equal(r, key) })
}

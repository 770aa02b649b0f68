package dispatch

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// slowLog is the content of SLOWLOG: commands that took long, including the time for disks and
// other nodes.
type slowLog struct {
	slowerThan atomic.Int64 // µs; negative: none
	maxLen     atomic.Int64

	mu      sync.Mutex  // guards the fields below
	entries []slowEntry // the oldest first
	bytes   int
	lastID  int64
}

// slowEntry is one command, or several that ran together.
type slowEntry struct {
	id           int64
	at           time.Time
	took         time.Duration
	args         []command.Reply
	client, name string
	bytes        int // of memory, roughly
}

const (
	// DefaultSlowerThan is 100 ms: ten times what a write takes on a decent disk.
	DefaultSlowerThan = 100_000
	// DefaultSlowLogLen is that of Redis.
	DefaultSlowLogLen = 128
	maxSlowArgs       = 32 // as in Redis, like the next two
	maxSlowArgBytes   = 128
	shownSlow         = 10
	// maxSlowLogBytes limits the entries, whatever slowlog-max-len says.
	maxSlowLogBytes = 8 << 20
)

// redacted stands for an argument that must not be shown.
const redacted = "(redacted)"

func (l *slowLog) limit(slowerThan, maxLen int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slowerThan.Store(slowerThan)
	l.maxLen.Store(maxLen)
	l.trim()
}

// look records calls that together took long.
func (l *slowLog) look(c *Client, calls []command.Call, took time.Duration) {
	least := l.slowerThan.Load()
	if least < 0 || took.Microseconds() < least {
		return
	}
	// These wait on purpose. Unauthenticated clients could also push all other entries out with
	// wrong passwords.
	if spec := calls[0].Spec; least > 0 && (waits(spec) || logsIn(spec)) {
		return
	}
	name := strings.Clone(c.Name[:min(len(c.Name), maxSlowArgBytes)])
	entry := slowEntry{at: time.Now(), took: took, args: shownArgs(calls), client: c.from.Addr.String(), name: name}
	entry.bytes = 2*replyOverhead + len(entry.client) + len(name) + Footprint(new(command.Array(entry.args...)))
	l.mu.Lock()
	defer l.mu.Unlock()
	entry.id = l.lastID
	l.lastID++
	l.entries, l.bytes = append(l.entries, entry), l.bytes+entry.bytes
	l.trim()
}

func (l *slowLog) trim() {
	for int64(len(l.entries)) > l.maxLen.Load() || l.bytes > maxSlowLogBytes {
		l.bytes -= l.entries[0].bytes
		l.entries[0] = slowEntry{}
		l.entries = l.entries[1:]
	}
}

// shownArgs copies the first arguments of the first call, without passwords.
func shownArgs(calls []command.Call) []command.Reply {
	spec, args := calls[0].Spec, calls[0].Args
	if calls[0].IsTransaction() {
		args = slices.Delete(slices.Clone(args), 1, 2) // without the binary header before the keys and commands
	}
	var shown []command.Reply
	public := len(args) - len(confidentialInner(spec, args))
	for i, arg := range args {
		if left := len(args) - i; i == maxSlowArgs-1 && left > 1 {
			shown = append(shown, command.BulkString(fmt.Sprintf("... (%d more arguments)", left)))
			break
		}
		if i == 0 {
			arg, _, _ = bytes.Cut(arg, []byte(" ")) // drop the user's name and address, which command.Call.By has added
		}
		if i > 0 && logsIn(spec) || i > 1 && spec.Is(command.Passwords) || spec.Secret(args, i) || i >= public {
			arg = []byte(redacted)
		}
		text := string(arg[:min(len(arg), maxSlowArgBytes)])
		if more := len(arg) - maxSlowArgBytes; more > 0 {
			text += fmt.Sprintf("... (%d more bytes)", more)
		}
		shown = append(shown, command.BulkString(text))
	}
	if more := len(calls) - 1; more > 0 {
		shown = append(shown, command.BulkString(fmt.Sprintf("... (with %d more commands of a pipeline)", more)))
	}
	return shown
}

// slowLog answers SLOWLOG GET, LEN and RESET. The arguments of the logged commands have keys and
// values, so it shows them only if withArgs is true.
func (d *Dispatcher) slowLog(sub string, args [][]byte, withArgs bool) command.Reply {
	l := &d.slow
	l.mu.Lock()
	defer l.mu.Unlock()
	switch sub {
	case "slowlog|len":
		return command.Int(int64(len(l.entries)))
	case "slowlog|reset":
		l.entries, l.bytes = nil, 0
		return command.OK()
	}
	n := int64(shownSlow)
	if len(args) > 3 {
		return command.WrongSubcommand("SLOWLOG", args[1])
	}
	if len(args) == 3 {
		var ok bool
		if n, ok = command.ParseInt(args[2]); !ok || n < -1 {
			return command.Err("ERR count should be greater than or equal to -1")
		}
	}
	if n < 0 || n > int64(len(l.entries)) {
		n = int64(len(l.entries))
	}
	out := make([]command.Reply, n)
	for i := range out {
		e := &l.entries[len(l.entries)-1-i]
		shown := e.args
		if !withArgs && len(shown) > 1 {
			shown = []command.Reply{shown[0], command.BulkString(redacted)}
		}
		out[i] = command.Array(command.Int(e.id), command.Int(e.at.Unix()), command.Int(e.took.Microseconds()),
			command.Array(shown...), command.BulkString(e.client), command.BulkString(e.name))
	}
	return command.Array(out...)
}

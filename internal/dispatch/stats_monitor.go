package dispatch

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// MaxMonitorBytes limits a line of MONITOR. A client that would get a longer one is cut off,
// because it would not notice a lost line.
const MaxMonitorBytes = 8 << 20

// monitors are the clients that have sent MONITOR.
type monitors struct {
	any atomic.Bool

	mu   sync.Mutex
	hear map[*Client]func(command.Reply) // guarded by mu
}

// Monitor answers MONITOR. Until Reset or Close, other goroutines call hear with a line for each
// command of any client. hear must not block.
func (c *Client) Monitor(r Request, hear func(line command.Reply)) {
	c.owns(&r)
	if r.call.Spec.Name != "monitor" {
		panic("BUG: " + r.call.Spec.Name + " is not MONITOR")
	}
	m := &c.d.monitors
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.hear == nil {
		m.hear = map[*Client]func(command.Reply){}
	}
	m.hear[c] = hear
	m.any.Store(true)
}

func (m *monitors) remove(c *Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.hear, c)
	m.any.Store(len(m.hear) > 0)
}

// show passes a command to the clients that have sent MONITOR. It leaves out logins and
// administration, because they may contain passwords.
func (m *monitors) show(sender string, db int, spec *command.Spec, args [][]byte) {
	if confidential(spec) || len(confidentialInner(spec, args)) > 0 {
		return
	}
	now := time.Now()
	line := fmt.Appendf(nil, "%d.%06d [%d %s]", now.Unix(), now.Nanosecond()/1000, db, sender)
	tooLong := false
	for _, arg := range args {
		if tooLong = len(line)+len(arg) > MaxMonitorBytes; tooLong {
			line = nil
			break
		}
		line = appendQuoted(append(line, ' '), arg)
	}
	reply := command.Simple(string(line))
	m.mu.Lock()
	defer m.mu.Unlock()
	for c, hear := range m.hear {
		if tooLong || len(line) > MaxMonitorBytes {
			c.CutOff()
			continue
		}
		hear(reply)
	}
}

func confidential(spec *command.Spec) bool { return logsIn(spec) || spec.InCategory("admin") }

// confidentialInner returns the arguments of the command within this one, such as ETCD GET within
// RAFTCASK READ, if that command is confidential or a mistaken form of one that might be.
func confidentialInner(spec *command.Spec, args [][]byte) [][]byte {
	inner, ok := spec.Inner(args)
	if !ok {
		return nil
	}
	if sub, refused := inner.Spec.Sub(inner.Args); refused == nil && !confidential(sub) {
		return nil
	}
	return inner.Args[1:]
}

// appendQuoted quotes an argument as Redis does, because tools parse the output of MONITOR.
func appendQuoted(line, arg []byte) []byte {
	line = append(line, '"')
	for _, b := range arg {
		switch {
		case b == '"' || b == '\\':
			line = append(line, '\\', b)
		case b >= '\a' && b <= '\r' && b != '\v' && b != '\f':
			line = append(line, '\\', "abtn  r"[b-'\a'])
		case b < ' ' || b > '~':
			line = fmt.Appendf(line, "\\x%02x", b)
		default:
			line = append(line, b)
		}
	}
	return append(line, '"')
}

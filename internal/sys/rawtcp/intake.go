package rawtcp

import (
	"sync"
	"sync/atomic"
	"time"
)

// Intake orders the input of many connections, each of which has its own goroutine. A server with
// one thread sees input in the order of its arrival, but goroutines wake in any order.
//
//	inlet := intake.Add(conn)
//	defer inlet.Close()
//	inlet.Expect()      // the next input will be looked at promptly
//	conn.Read(buf)
//	inlet.Taken()       // it has been looked at
//	intake.Await(limit) // so has all input that had reached the other connections
//
// Only Await makes a system call for that.
type Intake struct {
	poller *poller  // nil if the system has none
	inlets sync.Map // by descriptor

	one     sync.Mutex // held by Await, because the poller reports each input only once
	waiting atomic.Bool
	changed chan struct{} // an inlet has changed its state while waiting was true
}

// Inlet is a connection of an Intake. A nil Inlet does nothing.
type Inlet struct {
	intake *Intake
	fd     int32
	state  atomic.Uint64 // the two bits below, and how often input was taken

	began   uint64        // poller.reports before the last read; only the reader uses it
	drained atomic.Uint64 // the same for the last read that has found nothing
}

const (
	expecting = 1 << iota // Expect was called after Taken
	reading               // and a read is running, or has returned input
	oneTaken
)

// NewIntake returns an Intake. The caller must close it, after all other calls have returned.
func NewIntake() *Intake {
	in := &Intake{changed: make(chan struct{}, 1)}
	in.poller = newPoller(&in.inlets)
	return in
}

func (in *Intake) attach(c *conn, fd int32) *Inlet {
	c.in.inlet = &Inlet{intake: in, fd: fd}
	in.inlets.Store(fd, c.in.inlet)
	return c.in.inlet
}

// Close releases the intake's descriptor.
func (in *Intake) Close() {
	in.one.Lock()
	defer in.one.Unlock()
	in.poller.close()
}

// Await returns when the inlets that expect input have taken what had arrived before the call, or
// after the limit. The caller's own inlet must not be expecting.
func (in *Intake) Await(limit time.Duration) {
	in.one.Lock()
	defer in.one.Unlock()
	var timeout <-chan time.Time
	for fd, unread := range in.poller.active {
		found, _ := in.inlets.Load(fd)
		inlet, ok := found.(*Inlet)
		if !ok {
			continue
		}
		for first := inlet.state.Load(); inlet.owes(first, unread); {
			if timeout == nil { // from now on changes are reported, so look once more
				timeout = time.After(limit)
				in.waiting.Store(true)
				continue
			}
			select {
			case <-in.changed:
			case <-timeout:
				in.waiting.Store(false)
				return
			}
		}
	}
	in.waiting.Store(false)
}

// owes reports whether the inlet has not taken the input yet that it had in the state first. That
// input was unread, or else a read may have had it already.
func (l *Inlet) owes(first uint64, unread bool) bool {
	if l.drained.Load() == l.intake.poller.reports.Load() { // it has run out of input since the report
		return false
	}
	now := l.state.Load()
	if unread {
		return now&expecting != 0 && now/oneTaken == first/oneTaken
	}
	return now&reading != 0 && now == first
}

// Expect says that the connection's goroutine is about to read, and will then call Taken soon.
func (l *Inlet) Expect() {
	if l != nil {
		l.state.Or(expecting)
	}
}

// Taken says that the input was looked at, or that this may take long.
func (l *Inlet) Taken() {
	if l == nil {
		return
	}
	if state := l.state.Load(); state&expecting != 0 {
		l.set(state&^(expecting|reading) + oneTaken)
	}
}

// Close removes the inlet from its intake. The connection may be closed before or after that.
func (l *Inlet) Close() {
	if l != nil {
		l.Taken()
		l.intake.inlets.CompareAndDelete(l.fd, l)
	}
}

// setReading comes before each read, and after one that has found nothing.
func (l *Inlet) setReading(on bool) {
	if l == nil {
		return
	}
	switch state := l.state.Load(); {
	case state&expecting == 0:
	case on:
		l.began = l.intake.poller.reports.Load()
		l.state.Store(state | reading)
	default:
		l.drained.Store(l.began)
		l.set(state &^ reading)
	}
}

func (l *Inlet) set(state uint64) {
	if l.state.Store(state); l.intake.waiting.Load() {
		select {
		case l.intake.changed <- struct{}{}:
		default: // Await has not seen the last change yet
		}
	}
}

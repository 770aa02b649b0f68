package world

// A node that was frozen or cut off for some seconds must guess what has happened meanwhile:
// whether its clients have left, whether a queue is still empty, whether the users have changed.
// Visitors look for wrong guesses (leavers.go, readers.go, logins.go and waiters.go). They are a
// program. But few faults are long enough, so they also have a trial, in which they crowd around
// the absent node.

import (
	"sync"
	"sync/atomic"
	"time"
)

// visitors are clients that connect to a node, wait, and then try one thing.
type visitors struct {
	*program
	absent atomic.Pointer[machine] // nil outside of the trial
	done   atomic.Bool

	mu    sync.Mutex     // guards the fields below, and the changes of the users
	users []*userHistory // see logins.go
	reads []func()       // see readLater
}

// visit calls wait once it is connected.
type visit func(v *visitors, m *machine, wait func())

var visits = []visit{
	giveWriteUp(redisRegister), giveWriteUp(consulRegister), giveWriteUp(etcdRegister),
	(*visitors).halfClose, (*visitors).readLate, (*visitors).takeFromStock, (*visitors).logIn, (*visitors).logIn,
}

func (p *program) newVisitors() *visitors {
	v := &visitors{program: p}
	for range administrators {
		go func() {
			for !v.done.Load() {
				v.administer()
				time.Sleep(upTo(time.Second))
			}
		}()
	}
	return v
}

func visitAtRandom(p *program) {
	v := p.newVisitors()
	p.finals = append(p.finals, v.finish)
	for range 10 {
		p.repeat(time.Second, func() {
			pick(visits...)(v, p.anyMachine(), func() { time.Sleep(upTo(4 * time.Second)) })
		})
	}
}

// absences are the steps of the trial. After a short freeze, a follower still has its leader and
// trusts its users, so nothing delays a write that has waited in its socket.
var absences = []struct {
	fault  string
	leader bool
	spread time.Duration // of the length
}{
	{"frozen", true, 10 * time.Second},
	{"cut off", true, 10 * time.Second},
	{"frozen", false, time.Second},
	{"cut off", false, 10 * time.Second},
}

// tryAbsences needs the canaries. It reports whether the run can go on.
func (w *world) tryAbsences() bool {
	if !w.plan.trials.absences {
		return true
	}
	v := w.newTrial("visitors", 0).newVisitors()
	defer v.finish()
	for _, a := range absences {
		m := w.awaitRest("a node is absent")
		if m == nil {
			return false
		}
		if !a.leader {
			m = m.other()
		}
		w.note("", "PHASE visitors of %s", m.name)
		v.crowdAround(m, faultNamed(a.fault), shortestFreeze+time.Second+upTo(a.spread))
	}
	return w.await(comesBack, "all nodes are ready after the absences", w.allReady)
}

func (v *visitors) crowdAround(m *machine, f fault, length time.Duration) {
	const copies = 4
	begin := time.Now().Add(2 * time.Second)
	wait := func() { time.Sleep(time.Until(begin) + upTo(length)) }
	var crowd sync.WaitGroup
	for range copies {
		for _, visit := range visits {
			crowd.Go(func() { visit(v, m, wait) })
		}
	}
	time.Sleep(time.Until(begin))
	v.absent.Store(m)
	v.inject(f, m, length)
	time.Sleep(length)
	crowd.Wait()
}

// elsewhere returns a machine that may well be present.
func (v *visitors) elsewhere() *machine {
	if m := v.absent.Load(); m != nil {
		return m.other()
	}
	return v.anyMachine()
}

// readLater puts a read off until the faults have ended.
func (v *visitors) readLater(open openRegister, key string, check func(value string)) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.reads = append(v.reads, func() {
		var value string
		answered := v.await(comesBack, "a read of "+key, func() (err error) {
			r := open(v.program, v.anyMachine(), key)
			defer r.close()
			value, err = r.get()
			return err
		})
		if answered {
			check(value)
		}
	})
}

func (v *visitors) finish() {
	v.done.Store(true)
	time.Sleep(restTime) // a node that has just come back may still hold a write
	v.mu.Lock()
	reads := v.reads
	v.mu.Unlock()
	var readers sync.WaitGroup
	for _, read := range reads {
		readers.Go(read)
	}
	readers.Wait()
}

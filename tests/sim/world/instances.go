package world

// Some programs run on several computers, where their processes are killed or frozen. That needs
// the changed runtime.

import (
	"net/netip"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

// onNewComputer returns the same program on another computer, which the faults hit too. Only a
// kind's start may call it.
func (p *program) onNewComputer() *program {
	addr := netip.AddrFrom4([4]byte{127, 0, 9, byte(len(p.programs))})
	other := &program{world: p.world, name: p.name, addr: addr}
	p.programs = append(p.programs, other)
	return other
}

// instance is a process that uses the SDK. Only its own goroutines may use db.
type instance struct {
	addr  netip.Addr
	owner goruntime.Owner
	net   dialer
	db    *client.Client
}

// startInstance needs a computer from onNewComputer, whose last instance was killed.
func (p *program) startInstance() *instance {
	i := &instance{addr: p.addr, owner: goruntime.Owner(p.owners.Add(1)), net: p.newDialer(p.addr)}
	<-i.run(func() { i.db = i.net.newSDK() })
	return i
}

// run calls a function in the process. The channel is closed when the function has returned.
func (i *instance) run(call func()) <-chan struct{} {
	done := make(chan struct{})
	i.owner.Go(func() {
		defer close(done)
		call()
	})
	return done
}

// kill ends the process, and sometimes cuts the power of its computer. It returns after the
// downtime, when the computer runs again.
func (i *instance) kill(downtime time.Duration) {
	i.owner.Set(goruntime.Dead)
	pick(i.net.process.Kill, i.net.process.PowerOff)()
	time.Sleep(downtime)
	i.net.w.net.Start(i.addr).Kill()
}

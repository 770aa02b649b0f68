package world

// These faults push commands off their usual way: into a queue, to a limit, to a receipt, or past a
// node that then needs a snapshot. Only runs with a focus on commands or on etcd have them.

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net/netip"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// pressure is a fault that comes again and again during the storm, for some seconds.
type pressure struct {
	fault
	pause time.Duration // the longest time between two of them
}

var pressures = []pressure{
	{fault{name: "answers to followers get lost", voters: 3, spreads: true, strike: loseAnswers}, 3 * time.Second},
	{fault{name: "falls behind a snapshot", voters: 3, spreads: true, strike: fallBehind}, 10 * time.Second},
	{fault{name: "all disks full", sick: true, spreads: true, strike: fillAllDisks}, 30 * time.Second},
	{fault{name: "a crowd behind a stall", spreads: true, needsExact: true, strike: crowdBehindStall}, 30 * time.Second},
}

func (w *world) press(p pressure) {
	rng := rand.New(rand.NewPCG(w.plan.seed, hashOf("times of "+p.name)))
	for end := time.Now().Add(w.plan.stormTime); ; {
		length := 2*time.Second + time.Duration(rng.Int64N(int64(4*time.Second)))
		if time.Sleep(time.Duration(rng.Int64N(int64(p.pause)))); time.Until(end) < length {
			return
		}
		w.inject(p.fault, oneOf(rng, w.machines...), length)
		time.Sleep(length)
	}
}

// loseAnswers resets the connections to the leader while it syncs, and so has writes of followers.
// Raft's own connections stay, because the leader has opened these.
func loseAnswers(m *machine) func() {
	leader := m.w.leader()
	if leader == nil {
		return nil
	}
	return leader.setTrap(func(_ *process, op simdisk.Op) bool {
		if op.Kind == simdisk.OpSync && oneIn(3) {
			from := leader.other()
			go m.w.net.Reset(from.addr, leader.addr)
		}
		return false
	})
}

// fallBehind shuts a follower out. Before it comes back, the others drop their logs. A cut would
// only hold its entries up.
func fallBehind(m *machine) func() {
	w := m.w
	if m == w.leader() {
		m = m.other()
	}
	readmit := all(m.mark(fault{}), m.toOthers(func(other *machine) func() {
		return all(w.net.Refuse(m.addr, other.addr), w.net.Refuse(other.addr, m.addr))
	}))
	return func() {
		for _, other := range w.machines {
			other.snapshot(0)
		}
		time.AfterFunc(3*tickTime, readmit)
	}
}

func fillAllDisks(m *machine) func() {
	return all(fillDisk(m), m.toOthers(func(other *machine) func() { return all(fillDisk(other), other.mark(fault{sick: true})) }))
}

var crowdAddr = netip.AddrFrom4([4]byte{127, 0, 4, 1})

// crowdBehindStall holds writes up, and sends many clients to one node. Most of them leave while
// they wait, wherever that is.
func crowdBehindStall(m *machine) func() {
	w, leader := m.w, m.w.leader()
	if leader == nil {
		return nil
	}
	var heal func()
	switch rand.IntN(4) {
	case 0:
		heal = leader.slowDisk(time.Second + upTo(2*time.Second))
	case 1:
		heal = w.net.DropLarge(m.addr, leader.addr)
	default:
		heal = w.net.Limit(m.addr, leader.addr, 10_000<<rand.IntN(4))
	}
	if rand.IntN(3) == 0 || m == leader {
		heal = all(heal, leader.toOthers(func(other *machine) func() { return w.net.Limit(leader.addr, other.addr, 50_000) }))
	}
	value := noise([]int{400, 3000, 40_000, 70_000, 70_000}[rand.IntN(5)])
	for range 8 + min(600_000/len(value), 40) {
		time.AfterFunc(upTo(time.Second), func() { w.waitAndLeave(m, value) })
	}
	return all(heal, leader.mark(fault{}))
}

// waitAndLeave sends one request, and reads no reply.
func (w *world) waitAndLeave(m *machine, value string) {
	stay := upTo(10 * time.Second >> rand.IntN(4))
	key := "crowd/" + strconv.Itoa(rand.IntN(2))
	if w.plan.focus == onEtcd && oneIn(2) {
		c := dialEtcd(w.crowd, m)
		defer c.close()
		_ = within(stay, func(ctx context.Context) error { // its outcome does not matter
			_, err := pb.NewKVClient(c).Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
			return err
		})
		return
	}
	request := harness.Encode("SET", key, value)
	if oneIn(3) {
		request = someWait(key, request)
	}
	c := plain{net: w.crowd, addr: m.at(respPort)}
	if bytes.Contains(request, harness.Encode("KEYS", "*")) {
		c.net = c.net.asOperator()
	}
	defer c.close()
	if c.open(stay) == nil {
		_, _ = c.conn.Write(request) // the node may be down
		time.Sleep(stay)
	}
}

// someWait returns a request after which a node keeps something for its client.
func someWait(key string, write []byte) []byte {
	var request []byte
	for _, args := range [][][]string{
		{{"BLPOP", "crowd/list", "0"}},
		{{"ONCE", strconv.Itoa(rand.Int()), "1", "BZPOPMIN", "crowd/sorted", "0"}},
		{{"XREAD", "BLOCK", "0", "STREAMS", "crowd/stream", "$"}},
		{{"CHANGES", "BLOCK", "0", "KEY", "crowd/quiet"}},
		{{"SUBSCRIBE", "crowd"}, {"PSUBSCRIBE", "crowd*"}},
		{{"HELLO", "3"}, {"CLIENT", "TRACKING", "ON"}, {"GET", key}},
		{{"GET", key}, {"GET", key}, {"GET", key}, {"KEYS", "*"}},
		{{"EVAL", slowScript, "1", hotKey, "2000"}},
		{{"INCR", hotKey}, {"WAIT", "9", "0"}},
		{{"WATCH", key}, {"MULTI"}},
	}[rand.IntN(10)] {
		request = append(request, harness.Encode(args...)...)
	}
	return append(request, write[:len(write)>>rand.IntN(2)]...) // perhaps only a half
}

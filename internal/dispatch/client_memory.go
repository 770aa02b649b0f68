package dispatch

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// budget is the memory that the clients of a node may hold together: incomplete commands,
// commands that wait, and unread replies. When half of it is taken, a client must read its replies
// before the server runs more commands of it. When all of it is taken, the client that holds
// most is closed.
type budget struct {
	limit  atomic.Int64 // as the operator has set it
	cap    atomic.Int64 // see CapMemory; 0 if there is none
	taken  atomic.Int64
	node   *headroom.Budget // nil if the node knows no limit of its memory
	least  int64            // what the clients may hold however short the node is
	exceed func()           // called without locks when more than limit is taken

	relief  sync.Mutex // held while closeLargest runs
	evicted atomic.Uint64
	log     *slog.Logger
}

// most returns how much the clients may hold now.
func (b *budget) most() int64 {
	limit := b.limit.Load()
	return min(limit, cmp.Or(b.cap.Load(), limit))
}

// CapMemory lowers Config.ClientMemory to what the node can spare, until the next call.
func (d *Dispatcher) CapMemory(bytes int64) { d.memory.cap.Store(bytes) }

// Account is one client's part of the budget. Its methods are safe for concurrent use.
type Account struct {
	// Keep makes the client the last one to be closed for memory.
	Keep atomic.Bool

	budget *budget

	mu     sync.Mutex // guards what follows
	bytes  int64
	closed bool
}

// Take adds n bytes, or gives them back if n is negative. It may cut off clients, this one
// included.
func (a *Account) Take(n int64) {
	b := a.budget
	if a.change(n) > b.most() && n > 0 {
		b.exceed()
	}
	if n >= headroom.LargeBytes && !a.Closed() && !b.node.Absorb(n) {
		b.cap.Store(max(b.taken.Load()/4*3, b.least))
		b.exceed()
	}
}

// Scarce reports whether clients must read their replies before more is queued for them.
func (a *Account) Scarce() bool { return a.budget.taken.Load() > a.budget.most()/2 }

// HasRoom reports whether the client may take n bytes that it could do without. An eighth of the
// budget stays for what the clients need.
func (a *Account) HasRoom(n int64) bool { return a.budget.taken.Load()+n <= a.budget.most()/8*7 }

func (a *Account) change(n int64) (taken int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return 0
	}
	a.bytes += n
	return a.budget.taken.Add(n)
}

// close releases everything; later changes do not count. It returns false if the account was closed
// already.
func (a *Account) close() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return false
	}
	a.closed = true
	a.budget.taken.Add(-a.bytes)
	return true
}

// Closed reports whether the client was closed. The front end must then build nothing more for it.
func (a *Account) Closed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.closed
}

// Held returns 0 for a closed account.
func (a *Account) Held() int64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return 0
	}
	return a.bytes
}

// Shed makes all clients give back the memory that they can do without.
func (d *Dispatcher) Shed() {
	for _, c := range d.list() {
		if c.from.Shed != nil {
			c.from.Shed()
		}
	}
}

// closeLargest closes the clients that hold most, until the others fit into the budget.
func (d *Dispatcher) closeLargest() {
	d.memory.relief.Lock()
	defer d.memory.relief.Unlock()
	if d.memory.taken.Load() > d.memory.most() {
		d.Shed()
	}
	for d.memory.taken.Load() > d.memory.most() {
		var largest *Client
		most := int64(0)
		for _, c := range d.list() {
			held := c.Memory.Held()
			if c.Memory.Keep.Load() {
				held = min(held, 1)
			}
			if held > most {
				largest, most = c, held
			}
		}
		if largest == nil {
			return
		}
		bytes := largest.Memory.Held()
		if largest.Memory.close() {
			d.memory.log.Warn("a Redis client is closed: all clients together hold more memory than --client-memory allows or the keys leave, and this one holds most",
				"client", largest.from.Addr, "bytes", bytes, "limit", d.memory.most())
			d.memory.evicted.Add(1)
			largest.CutOff()
		}
	}
}

func (d *Dispatcher) list() []*Client {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Collect(maps.Keys(d.clients))
}

// replyOverhead is the size of a command.Reply.
const replyOverhead = int(unsafe.Sizeof(command.Reply{}))

// Footprint returns how many bytes of memory a reply takes.
func Footprint(r *command.Reply) int { return r.Size() + parts(r)*replyOverhead }

func parts(r *command.Reply) int {
	n := 1
	for elems, i := r.Elems(), 0; i < len(elems); i++ {
		n += parts(&elems[i])
	}
	return n
}

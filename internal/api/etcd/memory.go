package etcd

// This file has what counts in --client-memory besides the requests: what a call holds, and the
// buffers of its answers.

import (
	"errors"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// hold counts n bytes in the budget of the clients until release; a negative n gives bytes back. It
// fails if the connection was closed because of that budget.
func (c *call) hold(n int) error {
	c.held += int64(n)
	memory := &c.conn.owner.Memory
	if memory.Take(int64(n)); n > 0 && memory.Closed() {
		return errMemory
	}
	return nil
}

func (c *call) release() { _ = c.hold(int(-c.held)) }

const (
	// An answer of smallBytes never waits for room.
	smallBytes = 64 << 10
	// roomTime is how long an answer waits for others to be read, and roomPause how often it looks.
	roomTime  = 30 * time.Second
	roomPause = 10 * time.Millisecond
)

// errNoTurn tells a call to drop its answer, to call awaitTurn, and to begin again.
var errNoTurn = errors.New("another large answer has the turn")

// grow comes before an answer of some bytes gets more. While memory is scarce, only the call that
// has the node's turn may grow. Otherwise several answers could each keep the others from fitting.
func (c *call) grow(have, more int) (err error) {
	memory := &c.conn.owner.Memory
	switch {
	case c.readsAhead && !c.mayReadAhead(have, more):
		return errMemory
	case have+more <= smallBytes, c.readsAhead:
		return nil
	case int64(have+more) > memory.Limit()/4*3:
		return errMemory
	}
	short := func() bool { return !c.hasTurn && memory.Scarce() || !memory.HasRoom(int64(more)) }
	if short() {
		c.server.cfg.Dispatcher.Shed()
	}
	if !c.hasTurn && short() {
		select {
		case <-c.server.turn:
			c.hasTurn = true
		default:
			return errNoTurn
		}
	}
	for began := time.Now(); err == nil && !memory.HasRoom(int64(more)); err = c.pause(roomPause) {
		if time.Since(began) > roomTime {
			return errMemory
		}
	}
	return err
}

func (c *call) awaitTurn() error {
	err := await(c, c.server.turn)
	c.hasTurn = err == nil
	return err
}

// passTurn must be called before a complete answer is sent, because its client may be slow.
func (c *call) passTurn() {
	if c.hasTurn {
		c.hasTurn = false
		c.server.turn <- struct{}{}
	}
}

// chunkBytes is the size of the largest pooled buffer. gRPC's own pool has nothing between 32 KiB
// and 1 MiB.
const chunkBytes = 256 << 10

func newPool() mem.BufferPool {
	return mem.NewTieredBufferPool(2<<10, 4<<10, 8<<10, 16<<10, 32<<10, 64<<10, 128<<10, chunkBytes)
}

// buffers gives buffers that count as memory of a connection until they are written and freed.
type buffers struct{ conn *conn }

// Get implements mem.BufferPool.
func (p buffers) Get(n int) *[]byte { return p.get(n, false) }

// get returns a buffer of n bytes. Unless it is exact, it may have room for more.
func (p buffers) get(n int, exact bool) (b *[]byte) {
	switch {
	case mem.IsBelowBufferPoolingThreshold(n): // gRPC never gives these back
		return new(make([]byte, n))
	case exact || n > chunkBytes:
		b = new(make([]byte, n))
	default:
		b = p.conn.server.pool.Get(n)
	}
	p.conn.owner.Memory.Take(int64(cap(*b)))
	return b
}

// Put implements mem.BufferPool.
func (p buffers) Put(b *[]byte) {
	n := cap(*b)
	if p.conn.owner.Memory.Take(-int64(n)); n <= chunkBytes && n&(n-1) == 0 {
		p.conn.server.pool.Put(b)
	}
}

// The repeated fields that are encoded here, without protobuf's structs.
const (
	kvsField    = 2  // of RangeResponse
	eventsField = 11 // of WatchResponse
)

// list is the encoded elements of a repeated field. No element spans two chunks. Whoever makes a
// list must free it.
type list struct {
	buffers buffers
	field   protowire.Number
	most    int // a chunk with several elements has at most so many bytes

	sealed mem.BufferSlice
	open   *[]byte
	bytes  int // of memory
}

func (c *call) newList(field protowire.Number) list {
	return list{buffers: buffers{c.conn}, field: field, most: min(chunkBytes, c.server.maxRequestBytes()/2)}
}

// elementBytes returns what an element of a size takes in a list.
func elementBytes(size int) int { return 1 + protowire.SizeBytes(size) }

// add adds an element of a size, and returns the empty slice to which the caller must append it.
// coming is what this element and the next ones are known to take.
func (l *list) add(size, coming int) []byte {
	need := elementBytes(size)
	if l.open != nil && len(*l.open)+need > min(cap(*l.open), l.most) {
		l.chunks()
	}
	if l.open == nil {
		if need > l.most/8 { // it would leave a large part of a chunk empty
			coming = need
		}
		l.open = l.buffers.get(max(need, min(coming, l.most)), need > l.most/8)
		*l.open, l.bytes = (*l.open)[:0], l.bytes+cap(*l.open)
	}
	b := protowire.AppendVarint(protowire.AppendTag(*l.open, l.field, protowire.BytesType), uint64(size))
	*l.open = b[:len(b)+size]
	return b[len(b) : len(b) : len(b)+size]
}

// chunks returns all elements. They still belong to the list.
func (l *list) chunks() mem.BufferSlice {
	if l.open != nil {
		l.sealed, l.open = append(l.sealed, mem.NewBuffer(l.open, l.buffers)), nil
	}
	return l.sealed
}

// free empties the list.
func (l *list) free() {
	l.chunks().Free()
	l.sealed, l.bytes = nil, 0
}

func keyValuesBytes(kvs []mvcc.KeyValue) (n int) {
	for i := range kvs {
		n += elementBytes(keyValueSize(&kvs[i]))
	}
	return n
}

func (l *list) addKeyValues(kvs []mvcc.KeyValue) {
	coming := keyValuesBytes(kvs)
	for i := range kvs {
		size := keyValueSize(&kvs[i])
		appendKeyValue(l.add(size, coming), &kvs[i])
		coming -= elementBytes(size)
	}
}

// spliced is a message, and the chunks of one of its repeated fields. Protobuf allows fields in any
// order, so gRPC sends the chunks as they are, also to many watches.
type spliced struct {
	proto.Message
	field  protowire.Number
	chunks mem.BufferSlice
}

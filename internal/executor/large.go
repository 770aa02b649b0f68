package executor

// A reply of more than 64 MiB takes much memory, and may not fit into a message between nodes. So
// only one read at a time builds such a reply. If it is for a follower, the leader parks the answer
// under a random id, and the follower fetches it in parts. The commands have run by then, so a
// failed fetch must never look like a request that was not sent.

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/headroom"
	"github.com/raftcask/raftcask/internal/sys/threshold"
	"github.com/raftcask/raftcask/transport"
)

// largeReplies lets one read at a time build such a reply, so that several don't refuse each other.
type largeReplies struct {
	bytes    int              // bytes is Config.ReplyBytes.
	building chan struct{}    // building is full while a read builds such a reply.
	budget   *headroom.Budget // budget is for results of any size. It may be nil.

	mu     sync.Mutex
	parked map[uint64]*parkedAnswer
}

// ReplyRoom implements txenv.Replies.
func (r *reader) ReplyRoom() int {
	if r.large == nil {
		return 0
	}
	if !r.building {
		r.slot.End()
		r.large.building <- struct{}{}
		r.building = true
	}
	return r.large.bytes
}

func (r *reader) endBuilding() {
	if r.building {
		r.building = false
		<-r.large.building
	}
}

// memory returns nil if the node knows no limit of its memory.
func (l *largeReplies) memory() *headroom.Budget {
	if l == nil {
		return nil
	}
	return l.budget
}

// ReplyRoom implements txenv.Replies for a long command, of which one runs at a time anyway.
func (l *largeReplies) ReplyRoom() int { return l.bytes }

// answerRoom returns how many bytes of replies an answer to another node may have.
func (l *largeReplies) answerRoom(replies []command.Reply) int {
	const room = MaxMessageBytes - roomForErrors
	size := repliesBytes(replies)
	if size > room && l != nil {
		return size
	}
	return room
}

// parkedAnswer waits until its follower has fetched it.
type parkedAnswer struct {
	bytes []byte
	timer *time.Timer
}

const (
	partBytes = 4 << 20
	// parkTime is how long an answer waits for the request for its next part.
	parkTime = 2 * RequestBudget
)

// park returns an answer, or if that is too long for one message, what stands for it.
func (l *largeReplies) park(answer []byte) []byte {
	fits := len(answer) <= threshold.Bytes(MaxMessageBytes-roomForErrors/2)
	if fits || l == nil {
		return answer
	}
	id := rand.Uint64()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.parked[id] = &parkedAnswer{answer, time.AfterFunc(parkTime, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.parked, id)
	})}
	return binary.AppendUvarint(binary.AppendUvarint([]byte{statusParked}, id), uint64(len(answer)))
}

var errNotParked = errors.New("the rest of the answer is gone")

// servePart answers askPart.
func (l *largeReplies) servePart(req []byte) ([]byte, error) {
	f := fields{rest: req}
	id, from := f.number(), f.number()
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.parked[id]
	hasPart := p != nil && from < uint64(len(p.bytes))
	if f.err != nil || !hasPart {
		return nil, errNotParked
	}
	rest := p.bytes[from:]
	most := 64 * threshold.Bytes(partBytes/64) // never tiny, because each part takes a round trip
	p.timer.Reset(parkTime)
	if len(rest) <= most {
		p.timer.Stop()
		delete(l.parked, id)
	}
	return rest[:min(len(rest), most)], nil
}

// call sends a request to a node, and returns its whole answer. The deadline of ctx is for running
// the commands, so each further part has a time of its own.
func (r remote) call(ctx context.Context, addr string, req []byte) ([]byte, error) {
	answer, err := r.peers.Call(ctx, addr, transport.KindForward, r.groupID, req)
	if err != nil || kindOf(answer) != statusParked {
		return answer, err
	}
	f := fields{rest: answer[1:]}
	id, size := f.number(), f.number()
	if f.err != nil || size >= maxParkedBytes {
		return nil, errMalformed
	}
	answer = buffer.Grow(nil, int(size))
	for uint64(len(answer)) < size {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), RequestBudget)
		part, err := r.peers.Call(limited, addr, transport.KindForward, r.groupID, binary.AppendUvarint(binary.AppendUvarint([]byte{askPart}, id), uint64(len(answer))))
		cancel()
		failed := err != nil || len(part) == 0
		if failed || errors.Is(ctx.Err(), context.Canceled) {
			return nil, errNotParked // not err, which might say that the commands have not run
		}
		answer = append(answer, part...)
	}
	return answer, nil
}

// maxParkedBytes fits into an int of 32 bits, and is more than any setting lets a reply have.
const maxParkedBytes = 1<<31 - 1

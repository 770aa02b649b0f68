package transport

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	frameHeadBytes  = 4 + frameFixedBytes
	frameFixedBytes = 8 + 8 + 1 // id, time and status; the length counts them and the payload

	probeID = 0 // ids of calls begin at 1

	ageUnit = 100 * time.Millisecond
)

// Statuses of replies.
const (
	statusOK    byte = 0
	statusError byte = 1 // the payload is the text of the handler's error
	statusLost  byte = 2 // handled, but the answer cannot be sent; the payload says why
	statusLate  byte = 3 // not handled: the request arrived after its deadline
)

// frame is one request or one reply.
type frame struct {
	id uint64
	// time is on the clock of the accepting node (see peerClock). In a request it is the deadline,
	// 0 for none. In a reply it is the time when the reply was queued.
	time time.Duration
	// status is that of a reply. In a request it is the age, in ageUnits: how long the caller has
	// waited with it (wait.Arrival).
	status  byte
	payload []byte
}

// ageOf returns the status of a request that is sent with ctx.
func ageOf(ctx context.Context) byte {
	now := time.Now()
	return byte(min(max(now.Sub(wait.Arrival(ctx, now))/ageUnit, 0), math.MaxUint8))
}

func appendFrame(dst []byte, f frame) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(frameFixedBytes+len(f.payload)))
	dst = binary.BigEndian.AppendUint64(dst, f.id)
	dst = binary.BigEndian.AppendUint64(dst, uint64(f.time))
	dst = append(dst, f.status)
	return append(dst, f.payload...)
}

// readFrame reads one frame. It checks the length against maxPayload before it allocates memory for
// the payload.
func readFrame(r io.Reader, head *[frameHeadBytes]byte, maxPayload int) (frame, error) {
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return frame{}, err
	}
	length := int64(binary.BigEndian.Uint32(head[0:]))
	if length < frameFixedBytes || length-frameFixedBytes > int64(maxPayload) {
		return frame{}, fmt.Errorf("frame of %d bytes, %d to %d are allowed", length, frameFixedBytes, int64(maxPayload)+frameFixedBytes)
	}
	f := frame{id: binary.BigEndian.Uint64(head[4:]), time: time.Duration(binary.BigEndian.Uint64(head[12:])), status: head[20]}
	f.payload = make([]byte, length-frameFixedBytes)
	if _, err := io.ReadFull(r, f.payload); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return frame{}, fmt.Errorf("frame is cut off: %w", err)
	}
	return f, nil
}

// maxDrift: the peer's clock may run slower than the caller's by up to 1/maxDrift. To correct a
// clock, chrony changes its speed by up to 1/12.
const maxDrift = 10

// peerClock is what a caller knows about the clock of the called node. This clock starts when the
// node accepts the connection.
type peerClock struct {
	told time.Duration // the time in the latest frame from the node
	at   time.Time     // when this frame arrived
}

// deadline translates the caller's deadline t to the peer's clock. The peer must not reach the
// deadline later than the caller, even if the peer's clock is slow. So the result is earlier by a
// tenth of the remaining time.
func (c peerClock) deadline(t time.Time) time.Duration {
	ahead := t.Sub(c.at)
	return max(c.told+ahead-ahead/maxDrift, 1) // 0 would mean that there is no deadline
}

package saferaft

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func (t *Transport) send(to raft.ServerID, data io.Reader, size int64) error {
	req := &raft.InstallSnapshotRequest{RPCHeader: header, SnapshotVersion: 1, Size: size}
	return t.InstallSnapshot(to, raft.ServerAddress(to), req, &raft.InstallSnapshotResponse{}, data)
}

// installLikeRaft does what raft's main thread does with a snapshot that arrives.
func installLikeRaft(rpc raft.RPC, to io.Writer) (int64, error) {
	req := rpc.Command.(*raft.InstallSnapshotRequest)
	n, err := io.Copy(to, struct{ io.Reader }{rpc.Reader}) // raft wraps the stream in a reader that counts the bytes
	if err == nil && n != req.Size {
		err = fmt.Errorf("short read: %d of %d", n, req.Size)
	}
	_, _ = io.Copy(io.Discard, rpc.Reader)
	rpc.Respond(&raft.InstallSnapshotResponse{Success: err == nil}, err)
	return n, err
}

func TestSnapshotTravelsCompressed(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		data := clustertest.SnapshotLike(rand.New(rand.NewPCG(6, 6)), 3<<20+1, 1)
		sent := aside(func() error { return sender.send("r", bytes.NewReader(data), int64(len(data))) })
		var got bytes.Buffer
		if _, err := installLikeRaft(<-receiver.Consumer(), &got); err != nil {
			t.Fatal(err)
		}
		if err := <-sent; err != nil || !bytes.Equal(got.Bytes(), data) {
			t.Fatalf("%d of %d bytes, %v", got.Len(), len(data), err)
		}
		// At least the first block is compressed, whatever the network's pace.
		if raw, wire := sender.sent.Raw.Load(), sender.sent.Wire.Load(); raw != uint64(len(data)) || wire >= raw {
			t.Errorf("%d bytes became %d", raw, wire)
		}
	})
}

func TestNodeThatIsDownCostsItsLeaderNoWalkOverAllKeys(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, _ := pair(t) // its question about the receiver's log gets no answer
		sender.SendSnapshot = func(string, *raft.InstallSnapshotRequest, *raft.InstallSnapshotResponse, io.Reader, func() error) error {
			t.Error("a snapshot is prepared")
			return nil
		}
		if err := sender.send("r", bytes.NewReader(nil), 0); err == nil {
			t.Error("the snapshot counts as sent")
		}
	})
}

// TestLeaderThatFallsSilentInASnapshot: raft's main thread reads the snapshot, and also votes. The
// thread must not wait for ever.
func TestLeaderThatFallsSilentInASnapshot(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		receiver.snapshotIdle = 50 * time.Millisecond
		silence, end := io.Pipe()
		half := io.MultiReader(bytes.NewReader(make([]byte, 300<<10)), silence)
		sent := aside(func() error { return sender.send("r", half, 1<<20) })
		if _, err := installLikeRaft(<-receiver.Consumer(), io.Discard); !errors.Is(err, errSnapshotIdle) {
			t.Errorf("the receiver got %v", err)
		}
		_ = end.Close()
		if err := <-sent; err == nil {
			t.Error("the sender was not told")
		}
	})
}

// TestRefusedSnapshotIsNotReadToItsEnd: the receiver's disk may be full while gigabytes are still
// to come.
func TestRefusedSnapshotIsNotReadToItsEnd(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		var taken atomic.Int64
		random := clustertest.SnapshotLike(rand.New(rand.NewPCG(8, 8)), 1<<20, 0)
		endless := readerFunc(func(p []byte) (int, error) { taken.Add(int64(len(p))); return copy(p, random), nil })
		sent := aside(func() error { return sender.send("r", endless, 1<<50) })
		disk, full := io.Pipe()
		_ = disk.Close()
		if _, err := installLikeRaft(<-receiver.Consumer(), full); err == nil {
			t.Error("no error")
		}
		if err := <-sent; err == nil {
			t.Error("the sender was not told")
		}
		if sent := taken.Load(); sent > 256<<20 { // more than sockets and buffers hold
			t.Errorf("the sender sent %d bytes before it was told", sent)
		}
	})
}

func TestSenderLearnsThatItsSnapshotIsDamaged(t *testing.T) {
	t.Parallel()
	for refusal, damaged := range map[error]bool{engine.ErrCorrupt: true, engine.ErrNoSpace: false} {
		clustertest.InVirtualTime(t, func(t *testing.T) {
			sender, receiver := pair(t)
			suspects := false
			sender.DamagedSnapshot = func() { suspects = true }
			sent := aside(func() error { return sender.send("r", bytes.NewReader([]byte("data")), 4) })
			rpc := <-receiver.Consumer()
			_, err := io.ReadAll(rpc.Reader) // the engine verifies the segments when it has all
			must(t, err)
			rpc.Respond(&raft.InstallSnapshotResponse{}, refusal)
			if err := <-sent; err == nil || suspects != damaged {
				t.Errorf("after %v, the sender suspects its data: %t", err, suspects)
			}
		})
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// TestSlowRequestGetsItsAnswer: raft sets one deadline for sending a request and for its answer. On
// a slow network, sending alone may take longer. The request must still get its answer.
func TestSlowRequestGetsItsAnswer(t *testing.T) {
	near, far := net.Pipe()
	defer far.Close()
	conn := &streamConn{Conn: near, owner: &Stream{conns: map[*streamConn]struct{}{}}}
	must(t, conn.SetDeadline(time.Now().Add(-time.Second)))
	go func() { _, _ = io.Copy(far, far) }() // sends back what it gets
	if _, err := conn.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		t.Errorf("the answer: %v", err)
	}
	must(t, conn.Close())
}

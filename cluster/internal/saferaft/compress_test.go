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
	"testing/iotest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// snapshotLike returns data that consists of text, which can be compressed, and of random bytes,
// which cannot. The last argument is the share of pieces that are text.
func snapshotLike(rng *rand.Rand, size int, compressible float64) []byte {
	b := make([]byte, 0, size)
	for len(b) < size {
		if rng.Float64() < compressible {
			b = fmt.Appendf(b, `{"id":%d,"name":"customer number %d","city":"Springfield"}`, rng.IntN(1e6), rng.IntN(1e6))
			continue
		}
		for range 8 {
			b = append(b, byte(rng.Uint32()))
		}
	}
	return b[:size]
}

// compressAll compresses data as if the network were so slow that compression always pays.
func compressAll(t testing.TB, data []byte) []byte {
	t.Helper()
	var sent SnapshotBytes
	s := newCompressor(iotest.HalfReader(bytes.NewReader(data)), &sent)
	s.sending = pace{1e9, 1}
	var wireBytes bytes.Buffer
	if _, err := io.Copy(&wireBytes, s); err != nil {
		t.Fatal(err)
	}
	out := wireBytes.Bytes()
	if raw, wire := sent.Raw.Load(), sent.Wire.Load(); raw != uint64(len(data)) || wire != uint64(len(out)) {
		t.Errorf("counted %d and %d bytes, there were %d and %d", raw, wire, len(data), len(out))
	}
	if bound := compressedBound(int64(len(data))); int64(len(out)) > bound {
		t.Errorf("%d bytes became %d, more than the bound %d: the receiver would cut them off", len(data), len(out), bound)
	}
	return out
}

func TestCompressedSnapshotComesOutAsItWas(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for _, size := range []int{0, 1, 1000, blockBytes - 1, blockBytes, blockBytes + 1, 2*blockBytes + 17} {
		for _, share := range []float64{0, 0.1, 0.9, 1} {
			data := snapshotLike(rng, size, share)
			out := compressAll(t, data)
			// The decompressor must not read what follows on the connection.
			src := io.MultiReader(bytes.NewReader(out), iotest.ErrReader(errors.New("read beyond the end")))
			got, err := io.ReadAll(newDecompressor(src, int64(size)))
			if err != nil || !bytes.Equal(got, data) {
				t.Fatalf("%d bytes, %.1f compressible: %d came out, %v", size, share, len(got), err)
			}
			if share == 1 && size > 1000 && size <= blockBytes && len(out) > size/4 {
				t.Errorf("%d compressible bytes became %d", size, len(out))
			}
		}
	}
}

// TestRandomDataIsHardlyTried: compressing what cannot be compressed costs time and brings nothing.
func TestRandomDataIsHardlyTried(t *testing.T) {
	random := bytes.Repeat(snapshotLike(rand.New(rand.NewPCG(2, 2)), blockBytes, 0), 100)
	s := newCompressor(bytes.NewReader(random), new(SnapshotBytes))
	if _, err := io.Copy(io.Discard, s); err != nil {
		t.Fatal(err)
	}
	if s.failed > 10 {
		t.Errorf("%d of 100 blocks were tried", s.failed)
	}
}

// TestCompressionHasToBeFasterThanTheNetwork: on a fast network, most blocks are sent as they are.
// A few are compressed anyway, to measure whether it pays.
func TestCompressionHasToBeFasterThanTheNetwork(t *testing.T) {
	text := snapshotLike(rand.New(rand.NewPCG(7, 7)), blockBytes, 1)
	for _, secondsPerByte := range []float64{0, 1} {
		s := newCompressor(nil, nil)
		compressed := 0
		for range 20 {
			s.sending = pace{secondsPerByte, 1}
			block := append(make([]byte, blockHead), text...)
			if len(s.pack(block)) < len(block) {
				compressed++
			}
		}
		if slow := secondsPerByte > 0; slow && compressed != 20 || !slow && (compressed > 6 || compressed < 2) {
			t.Errorf("%v s for a byte: %d of 20 blocks were compressed", secondsPerByte, compressed)
		}
	}
}

// TestCompressedStreamThatIsCutOrDamaged: the receiver must not panic, and must never accept a
// snapshot that is too short.
func TestCompressedStreamThatIsCutOrDamaged(t *testing.T) {
	data := snapshotLike(rand.New(rand.NewPCG(3, 3)), 2*blockBytes+5000, 0.7)
	out := compressAll(t, data)
	for cut := 0; cut < len(out); cut += 1 + len(out)/50 {
		if _, err := io.ReadAll(newDecompressor(bytes.NewReader(out[:cut]), int64(len(data)))); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Fatalf("cut after %d of %d bytes: %v", cut, len(out), err)
		}
	}
	rng := rand.New(rand.NewPCG(4, 4))
	for range 40 {
		bad := bytes.Clone(out)
		bad[rng.IntN(len(bad))] ^= 1 << rng.IntN(8)
		got, err := io.ReadAll(newDecompressor(bytes.NewReader(bad), int64(len(data))))
		if err == nil && len(got) != len(data) {
			t.Fatalf("%d bytes came out, %d were sent", len(got), len(data))
		}
	}
}

func FuzzDecompressor(f *testing.F) {
	for _, share := range []float64{0, 1} {
		f.Add(compressAll(f, snapshotLike(rand.New(rand.NewPCG(5, 5)), 3000, share)), int64(3000))
	}
	f.Fuzz(func(t *testing.T, stream []byte, size int64) {
		size = max(size, 0) % (3 * blockBytes)
		got, err := io.ReadAll(newDecompressor(bytes.NewReader(stream), size))
		if err == nil && int64(len(got)) != size {
			t.Fatalf("%d bytes came out of a stream of %d", len(got), size)
		}
	})
}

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
	if clustertest.RanInVirtualTime(t, TestSnapshotTravelsCompressed) {
		return
	}
	sender, receiver := pair(t)
	data := snapshotLike(rand.New(rand.NewPCG(6, 6)), 3*blockBytes+1, 1)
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
}

// TestLeaderThatFallsSilentInASnapshot: raft's main thread reads the snapshot, and also votes. The
// thread must not wait for ever.
func TestLeaderThatFallsSilentInASnapshot(t *testing.T) {
	if clustertest.RanInVirtualTime(t, TestLeaderThatFallsSilentInASnapshot) {
		return
	}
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
}

// TestRefusedSnapshotIsNotReadToItsEnd: the receiver's disk may be full while gigabytes are still
// to come.
func TestRefusedSnapshotIsNotReadToItsEnd(t *testing.T) {
	if clustertest.RanInVirtualTime(t, TestRefusedSnapshotIsNotReadToItsEnd) {
		return
	}
	sender, receiver := pair(t)
	var taken atomic.Int64
	random := snapshotLike(rand.New(rand.NewPCG(8, 8)), blockBytes, 0)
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

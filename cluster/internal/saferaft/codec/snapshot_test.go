package codec

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"testing"
	"testing/iotest"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// compressAll compresses data as if the network were so slow that compression always pays.
func compressAll(t testing.TB, data []byte) []byte {
	t.Helper()
	var raw, wire int
	s := NewCompressor(iotest.HalfReader(bytes.NewReader(data)), int64(len(data)), func(r, w int) { raw, wire = raw+r, wire+w })
	s.sending = pace{1e9, 1}
	var wireBytes bytes.Buffer
	if _, err := io.Copy(&wireBytes, s); err != nil {
		t.Fatal(err)
	}
	out := wireBytes.Bytes()
	if raw != len(data) || wire != len(out) {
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
			data := clustertest.SnapshotLike(rng, size, share)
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
	random := bytes.Repeat(clustertest.SnapshotLike(rand.New(rand.NewPCG(2, 2)), blockBytes, 0), 100)
	s := NewCompressor(bytes.NewReader(random), int64(len(random)), func(int, int) {})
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
	text := clustertest.SnapshotLike(rand.New(rand.NewPCG(7, 7)), blockBytes, 1)
	for _, secondsPerByte := range []float64{0, 1} {
		s := NewCompressor(nil, 0, nil)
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
	data := clustertest.SnapshotLike(rand.New(rand.NewPCG(3, 3)), 2*blockBytes+5000, 0.7)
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
		f.Add(compressAll(f, clustertest.SnapshotLike(rand.New(rand.NewPCG(5, 5)), 3000, share)), int64(3000))
	}
	f.Fuzz(func(t *testing.T, stream []byte, size int64) {
		size = max(size, 0) % (3 * blockBytes)
		got, err := io.ReadAll(newDecompressor(bytes.NewReader(stream), size))
		if err == nil && int64(len(got)) != size {
			t.Fatalf("%d bytes came out of a stream of %d", len(got), size)
		}
	})
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// slowReader gives 10 KiB a second, as a merged snapshot does where little of a slow disk is alive.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(time.Second)
	return r.Reader.Read(p[:min(len(p), 10<<10)])
}

// silences notes the longest time between two writes.
type silences struct {
	bytes.Buffer
	last    time.Time
	longest time.Duration
}

func (s *silences) Write(p []byte) (int, error) {
	s.longest, s.last = max(s.longest, time.Since(s.last)), time.Now()
	return s.Buffer.Write(p)
}

func TestReceiverOfASlowSnapshotDoesNotTakeItsSenderForDead(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		data, wire := make([]byte, blockBytes*5/2), &silences{last: time.Now()}
		for i := range data {
			data[i] = byte(i >> 10)
		}
		src := io.MultiReader(bytes.NewReader(data[:blockBytes]), slowReader{bytes.NewReader(data[blockBytes:])})
		if _, err := NewCompressor(src, int64(len(data)), func(int, int) {}).WriteTo(bufio.NewWriterSize(wire, 256<<10)); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(newDecompressor(&wire.Buffer, int64(len(data))))
		if err != nil || !bytes.Equal(got, data) || wire.longest > 2*gatherTime {
			t.Errorf("%d bytes of %d came out, after silences of up to %s: %v", len(got), len(data), wire.longest, err)
		}
	})
}

func TestSnapshotThatEndsEarlyIsAnError(t *testing.T) {
	if _, err := NewCompressor(bytes.NewReader(make([]byte, 10)), 11, nil).WriteTo(io.Discard); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
}

package main

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// Each phase runs in a process of its own, so that its memory can be measured.
const (
	phaseLoad  = "load"  // puts all keys, and then kills itself: an unclean stop
	phaseRead  = "read"  // opens the store that phaseLoad left, and reads random keys
	phaseSync1 = "sync1" // synced puts of one writer, in turn with appends to a plain file
	phaseSync  = "sync"  // synced puts of many writers
	phaseMap   = "map"   // only our engine: phaseLoad with Options.MapWrites
	phaseFloor = "floor" // no store at all
)

const (
	valueBytes  = 256
	syncWriters = 64
)

// figures are the results of one phase. Those that the phase does not measure are 0.
type figures struct {
	PutPerSecond       float64 `json:"put_per_second,omitempty"`
	MappedPutPerSecond float64 `json:"mapped_put_per_second,omitempty"`

	OpenSeconds   float64 `json:"open_seconds,omitempty"`
	MemoryPerKey  float64 `json:"memory_per_key,omitempty"` // bytes that opening the store adds to the RSS, per key
	Lost          int     `json:"lost,omitempty"`           // keys that were missing after the kill
	GetPerSecond  float64 `json:"get_per_second,omitempty"`
	Get2PerSecond float64 `json:"get2_per_second,omitempty"`
	GetAllocs     float64 `json:"get_allocs,omitempty"`
	// GetIntoPerSecond and GetIntoAllocs are for gets into a buffer from the caller. They are 0 if
	// the store does not accept a buffer.
	GetIntoPerSecond float64 `json:"get_into_per_second,omitempty"`
	GetIntoAllocs    float64 `json:"get_into_allocs,omitempty"`

	SyncedPerSecond float64 `json:"synced_per_second,omitempty"`
	RawPerSecond    float64 `json:"raw_per_second,omitempty"` // appends to a plain file, each with fdatasync
	// Synced64PerSecond is the rate of synced puts of 64 writers together.
	Synced64PerSecond float64 `json:"synced64_per_second,omitempty"`

	Floors floors `json:"floors,omitzero"`
}

// keyOf returns the 16-byte key of a number. The keys of consecutive numbers are in random order.
func keyOf(key []byte, n int) []byte {
	x := uint64(n) * 0x9e3779b97f4a7c15
	x ^= x >> 29
	key = binary.BigEndian.AppendUint64(key[:0], x)
	return binary.BigEndian.AppendUint64(key, uint64(n))
}

// random has random bytes for the values, so that no store gains by compression.
var random = func() []byte {
	b := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}()

func valueOf(n int) []byte {
	at := n * 131 % (len(random) - valueBytes)
	return random[at : at+valueBytes]
}

// briefly returns the length of a warm-up, and of a measurement that the README does not quote.
func briefly(length time.Duration) time.Duration { return length / 5 }

func runPhase(e engine, phase, dir string, keys int, length time.Duration) (figures, error) {
	switch phase {
	case phaseLoad:
		return load(e, dir, keys, length)
	case phaseMap:
		f, err := load(engine{open: openMapped}, dir, keys, briefly(length))
		return figures{MappedPutPerSecond: f.PutPerSecond}, err
	case phaseFloor:
		f, err := measureFloors(dir, keys, briefly(length)/2)
		return figures{Floors: f}, err
	case phaseRead:
		return read(e, dir, keys, length)
	case phaseSync1:
		return syncOne(e, dir, briefly(length))
	case phaseSync:
		return syncMany(e, dir, length)
	}
	return figures{}, fmt.Errorf("no phase %q", phase)
}

// load fills new stores until the puts have taken a time, after a smaller store that does not
// count. The last one stays open: the function child kills the process.
func load(e engine, dir string, keys int, length time.Duration) (figures, error) {
	s, _, err := fill(e, dir, keys/10)
	puts, putTime := 0, time.Duration(0)
	for err == nil && putTime < length {
		if err := errors.Join(s.close(), os.RemoveAll(dir)); err != nil {
			return figures{}, err
		}
		var took time.Duration
		s, took, err = fill(e, dir, keys)
		puts, putTime = puts+keys, putTime+took
	}
	return figures{PutPerSecond: float64(puts) / putTime.Seconds()}, err
}

// fill opens a new store, and returns how long the puts took.
func fill(e engine, dir string, keys int) (s store, took time.Duration, err error) {
	s, err = e.open(dir, false)
	if err != nil {
		return nil, 0, err
	}
	began := time.Now()
	key := make([]byte, 0, 16)
	for n := range keys {
		if err := s.put(keyOf(key, n), valueOf(n)); err != nil {
			return nil, 0, fmt.Errorf("put %d: %w", n, err)
		}
	}
	return s, time.Since(began), nil
}

func rate(n int, since time.Time) float64 { return float64(n) / time.Since(since).Seconds() }

// resident returns how many bytes of memory this process uses, including mapped files.
func resident() int64 {
	debug.FreeOSMemory()
	text, _ := machine.Field("/proc/self/status", "VmRSS")
	kib, _ := strconv.ParseInt(strings.TrimSuffix(text, " kB"), 10, 64)
	return kib << 10
}

func read(e engine, dir string, keys int, length time.Duration) (f figures, err error) {
	before := resident()
	began := time.Now()
	s, err := e.open(dir, false)
	if err != nil {
		return f, err
	}
	f.OpenSeconds = time.Since(began).Seconds()
	f.MemoryPerKey = float64(resident()-before) / float64(keys)

	for n := range keys { // also the warm-up
		if v, err := s.get(keyOf(nil, n), nil); err == nil && string(v) == string(valueOf(n)) {
			continue
		}
		f.Lost++
		if err := s.put(keyOf(nil, n), valueOf(n)); err != nil { // so that the gets below find every key in every store
			return f, fmt.Errorf("put %d again: %w", n, err)
		}
	}
	f.GetPerSecond, f.GetAllocs, err = reads(s, keys, 1, length, false)
	if err == nil {
		f.Get2PerSecond, _, err = reads(s, keys, 2, briefly(length), false)
	}
	if err == nil && e.takesBuffer {
		f.GetIntoPerSecond, f.GetIntoAllocs, err = reads(s, keys, 1, briefly(length), true)
	}
	return f, errors.Join(err, s.close())
}

// reads lets goroutines get random keys for the given time. It returns the gets per second, and the
// allocations per get. If into is true, it measures gets into a buffer from the caller.
func reads(s getter, keys, goroutines int, length time.Duration, into bool) (perSecond, allocs float64, err error) {
	var done atomic.Int64
	var failed atomic.Pointer[error]
	var group sync.WaitGroup
	var m0, m1 runtime.MemStats
	runtime.ReadMemStats(&m0)
	began := time.Now()
	for g := range goroutines {
		group.Go(func() {
			n, err := readUntil(s, keys, began.Add(length), uint64(g), into)
			done.Add(int64(n))
			if err != nil {
				failed.Store(&err)
			}
		})
	}
	group.Wait()
	took := time.Since(began)
	runtime.ReadMemStats(&m1)
	if e := failed.Load(); e != nil {
		return 0, 0, *e
	}
	return float64(done.Load()) / took.Seconds(), float64(m1.Mallocs-m0.Mallocs) / float64(done.Load()), nil
}

func readUntil(s getter, keys int, end time.Time, seed uint64, into bool) (n int, err error) {
	rng := rand.New(rand.NewPCG(seed, 1))
	key, buf := make([]byte, 0, 16), []byte(nil)
	if into {
		buf = make([]byte, 0, valueBytes)
	}
	for ; n == 0 || n%256 != 0 || time.Now().Before(end); n++ {
		v, err := s.get(keyOf(key, rng.IntN(keys)), buf)
		if err != nil {
			return n, err
		}
		if len(v) != valueBytes {
			return n, fmt.Errorf("a value of %d bytes", len(v))
		}
	}
	return n, nil
}

// syncOne measures synced puts of one writer, and raw appends of the same size. The two take turns,
// so that a change in the disk's speed affects both.
func syncOne(e engine, dir string, length time.Duration) (f figures, err error) {
	raw, err := os.Create(filepath.Join(filepath.Dir(dir), "raw"))
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, raw.Close(), os.Remove(raw.Name())) }()
	s, err := e.open(dir, true)
	if err != nil {
		return f, err
	}
	const turns = 6
	var puts, appends int
	var putTime, appendTime time.Duration
	line := make([]byte, 16+valueBytes)
	for range turns {
		for began := time.Now(); ; puts++ {
			if took := time.Since(began); took > length/turns {
				putTime += took
				break
			}
			if err := s.put(keyOf(nil, puts), valueOf(puts)); err != nil {
				return f, err
			}
		}
		for began := time.Now(); ; appends++ {
			if took := time.Since(began); took > length/turns/2 {
				appendTime += took
				break
			}
			if _, err := raw.Write(line); err != nil {
				return f, err
			}
			if err := syscall.Fdatasync(int(raw.Fd())); err != nil {
				return f, err
			}
		}
	}
	f.SyncedPerSecond, f.RawPerSecond = float64(puts)/putTime.Seconds(), float64(appends)/appendTime.Seconds()
	return f, s.close()
}

func syncMany(e engine, dir string, length time.Duration) (f figures, err error) {
	s, err := e.open(dir, true)
	if err != nil {
		return f, err
	}
	var puts atomic.Int64
	put := func() error {
		n := int(puts.Add(1))
		return s.put(keyOf(nil, n), valueOf(n))
	}
	_, err = callRate(syncWriters, briefly(length), put)
	if err == nil {
		f.Synced64PerSecond, err = callRate(syncWriters, length, put)
	}
	return f, errors.Join(err, s.close())
}

// callRate lets goroutines make calls for a time, and returns the calls a second.
func callRate(goroutines int, length time.Duration, call func() error) (float64, error) {
	var done atomic.Int64
	var all sync.WaitGroup
	errs, began := make([]error, goroutines), time.Now()
	for g := range goroutines {
		all.Go(func() {
			for ; errs[g] == nil && time.Since(began) < length; done.Add(1) {
				errs[g] = call()
			}
		})
	}
	all.Wait()
	return rate(int(done.Load()), began), cmp.Or(errs...)
}

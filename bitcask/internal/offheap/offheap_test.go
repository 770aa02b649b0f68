package offheap

import (
	"bytes"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func TestClassesFitTightlyAndInOrder(t *testing.T) {
	lastClass, lastSize := -1, 0
	check := func(n int) {
		t.Helper()
		c, size := class(n)
		if size < n || c >= classes {
			t.Fatalf("%d bytes: class %d of %d bytes", n, c, size)
		}
		if n > minBytes && n < pageBytes && size > n+n/4+1 {
			t.Fatalf("%d bytes: class of %d bytes wastes more than a quarter", n, size)
		}
		if n > homeBytes && size > n+n/8 {
			t.Fatalf("%d bytes: class of %d bytes wastes more than an eighth", n, size)
		}
		if (c == lastClass) != (size == lastSize) || c < lastClass || c > lastClass+1 {
			t.Fatalf("%d bytes: class %d of %d bytes follows class %d of %d bytes", n, c, size, lastClass, lastSize)
		}
		lastClass, lastSize = c, size
	}
	for n := 0; n <= 2*homeBytes; n++ {
		check(n)
	}
	for n := 2 * homeBytes; n < maxBytes; n *= 2 {
		for step := 1; step <= 8; step++ {
			check(n + n/8*step - n/8 + 1)
			check(n + n/8*step)
		}
	}
	if lastClass != reserved-1 {
		t.Fatalf("last class is %d of %d", lastClass, reserved)
	}
}

func TestBlocksNeverOverlap(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	var pool Pool
	type held struct {
		block Block
		fill  byte
	}
	var blocks []held
	free := func(i int) {
		h := blocks[i]
		if rest := bytes.Trim(h.block.Mem, string(h.fill)); len(rest) != 0 {
			t.Fatalf("a block of %d bytes was overwritten", len(h.block.Mem))
		}
		pool.Free(h.block)
		blocks[i] = blocks[len(blocks)-1]
		blocks = blocks[:len(blocks)-1]
	}
	for range 20000 {
		if len(blocks) > 0 && rng.IntN(2) == 0 {
			free(rng.IntN(len(blocks)))
			continue
		}
		size := 1 + rng.IntN(1<<(1+rng.IntN(18)))
		b, err := pool.Alloc(size)
		must(t, err)
		if len(b.Mem) < size || cap(b.Mem) != len(b.Mem) {
			t.Fatalf("asked for %d bytes, got %d, capacity %d", size, len(b.Mem), cap(b.Mem))
		}
		h := held{b, byte('a' + rng.IntN(26))}
		for i := range b.Mem {
			b.Mem[i] = h.fill
		}
		blocks = append(blocks, h)
	}
	var total int64
	for _, h := range blocks {
		total += int64(len(h.block.Mem))
	}
	if pool.Bytes() < total {
		t.Fatalf("pool holds %d bytes, %d are in use", pool.Bytes(), total)
	}
	for len(blocks) > 0 {
		free(0)
	}
	if pool.Bytes() != 0 {
		t.Fatalf("%d bytes held after everything was freed", pool.Bytes())
	}
}

func TestTooMuchIsAnError(t *testing.T) {
	var pool Pool
	for _, size := range []int{maxBytes + 1, maxBytes} { // the system may refuse the second
		b, err := pool.Alloc(size)
		if err == nil {
			pool.Free(b)
		}
		if size > maxBytes && err == nil {
			t.Fatalf("%d bytes allocated", size)
		}
	}
	if pool.Bytes() != 0 {
		t.Fatalf("%d bytes after failures", pool.Bytes())
	}
}

func TestFreeingTwicePanics(t *testing.T) {
	var pool Pool
	b, err := pool.Alloc(100)
	must(t, err)
	pool.Free(b)
	defer func() {
		if recover() == nil {
			t.Fatal("no panic")
		}
	}()
	pool.Free(b)
}

// resident is the memory of this process that is in RAM.
func resident(t *testing.T) int {
	t.Helper()
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		t.Skip("needs /proc")
	}
	pages, err := strconv.Atoi(strings.Fields(string(text))[1])
	must(t, err)
	return pages * os.Getpagesize()
}

func TestFreedMemoryGoesBackToTheSystem(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	const total = 256 << 20
	for _, size := range []int{2 << 10, 4 << 10, 20 << 10, 64 << 10, 1 << 20} {
		var pool Pool
		blocks := make([]Block, total/size)
		before := resident(t)
		fill(t, &pool, blocks, size)
		full := resident(t)
		if full-before < total*9/10 {
			t.Fatalf("blocks of %d bytes: %d MiB resident for %d allocated", size, (full-before)>>20, total>>20)
		}
		// Keep one block in a thousand: the free blocks in the same slab must give their memory
		// back. Blocks of less than a page do so only when the whole slab is free, so free all of
		// those.
		var kept []Block
		for i, b := range blocks {
			if i%1000 == 0 && size >= pageBytes {
				kept = append(kept, b)
				continue
			}
			pool.Free(b)
		}
		if after := resident(t); after-before > total/10 {
			t.Fatalf("blocks of %d bytes: %d MiB resident after freeing", size, (after-before)>>20)
		}
		for _, b := range kept {
			pool.Free(b)
		}
	}
}

// TestLargeBlocksWasteNothing: no slab ends with resident memory that is too small for a block.
func TestLargeBlocksWasteNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	for _, size := range []int{20 << 10, 704 << 10, 2304 << 10, 2560 << 10, slabBytes + 1} {
		var pool Pool
		blocks := make([]Block, 128<<20/size)
		before := resident(t)
		fill(t, &pool, blocks, size)
		if have := int64(resident(t) - before); have > pool.Bytes()*21/20+2*slabBytes {
			t.Errorf("%d blocks of %d bytes: %d MiB are resident, %d MiB are accounted for", len(blocks), size, have>>20, pool.Bytes()>>20)
		}
		for _, b := range blocks {
			pool.Free(b)
		}
		if pool.Bytes() != 0 {
			t.Errorf("%d bytes held after blocks of %d bytes were freed", pool.Bytes(), size)
		}
	}
}

func TestReservedBlockTakesMemoryAsItIsUsed(t *testing.T) {
	const blocks = 4096 // 256 MiB of addresses
	var pool Pool
	held := make([]Block, 0, blocks)
	before := resident(t)
	for range blocks {
		b, err := pool.Reserve()
		must(t, err)
		if len(b.Mem) != ReserveBytes {
			t.Fatalf("reserved %d bytes", len(b.Mem))
		}
		held = append(held, b)
	}
	if got := pool.Bytes(); got != 0 {
		t.Fatalf("%d bytes held before anything was used", got)
	}
	for i := range held {
		held[i].Mem[0], held[i].Mem[5000-1] = 1, 1
		pool.Use(&held[i], 5000)
		pool.Use(&held[i], 100) // less than before: nothing changes
	}
	if got := pool.Bytes(); got != blocks*2*pageBytes {
		t.Fatalf("%d bytes held, should be %d", got, blocks*2*pageBytes)
	}
	if took := resident(t) - before; took > 2*blocks*2*pageBytes {
		t.Fatalf("%d MiB resident, %d MiB are in use", took>>20, blocks*2*pageBytes>>20)
	}
	for _, b := range held {
		pool.Free(b)
	}
	if got := pool.Bytes(); got != 0 {
		t.Fatalf("%d bytes held after everything was freed", got)
	}
}

func TestPoolIsSafeForConcurrentUse(t *testing.T) {
	var pool Pool
	var wg sync.WaitGroup
	for g := range 4 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(g), 0))
			for range 2000 {
				b, err := pool.Alloc(1 + rng.IntN(100_000))
				if err != nil {
					t.Error(err)
					return
				}
				b.Mem[0] = byte(g)
				_ = pool.Bytes()
				pool.Free(b)
			}
		})
	}
	wg.Wait()
	if pool.Bytes() != 0 {
		t.Fatalf("%d bytes leaked", pool.Bytes())
	}
}

// fill allocates blocks of one size and touches all their pages.
func fill(t *testing.T, pool *Pool, blocks []Block, size int) {
	t.Helper()
	for n := range blocks {
		b, err := pool.Alloc(size)
		must(t, err)
		for i := 0; i < len(b.Mem); i += 4096 {
			b.Mem[i] = 1
		}
		blocks[n] = b
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

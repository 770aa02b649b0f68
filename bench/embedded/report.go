package main

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

// report is everything that the result file says.
type report struct {
	options options
	machine machine.Machine
	rounds  map[string][]figures // by engine
	more    string               // further sections
}

// each returns the figures that are compared, except for Lost.
func (f *figures) each() []*float64 {
	return []*float64{
		&f.PutPerSecond, &f.MappedPutPerSecond, &f.OpenSeconds, &f.MemoryPerKey,
		&f.GetPerSecond, &f.Get2PerSecond, &f.GetAllocs, &f.GetIntoPerSecond, &f.GetIntoAllocs,
		&f.SyncedPerSecond, &f.RawPerSecond, &f.Synced64PerSecond,
		&f.Floors.Append, &f.Floors.Synced, &f.Floors.Read, &f.Floors.Read2,
	}
}

// merge adds what another phase measured.
func (f *figures) merge(g figures) {
	for i, figure := range f.each() {
		*figure += *g.each()[i]
	}
	f.Lost += g.Lost
}

// whatCounts returns the sentence of the report that explains the result of median.
func whatCounts(n int) string {
	switch {
	case n == 1:
		return "there is one round"
	case n == 2:
		return "each figure is the higher one of the two rounds, by itself"
	case n%2 == 0:
		return "each figure is the higher one of the two rounds in the middle, by itself"
	}
	return "the median round counts, each figure by itself"
}

// median returns the median of each figure by itself. If the number of rounds is even, that is the
// higher of the two figures in the middle.
func (r *report) median(engine string) (m figures) {
	if len(r.rounds[engine]) == 0 {
		return m
	}
	middle := func(of func(figures) float64) float64 { return rounds.Of(r.rounds[engine], of).Median() }
	for i, figure := range m.each() {
		*figure = middle(func(f figures) float64 { return *f.each()[i] })
	}
	m.Lost = int(middle(func(f figures) float64 { return float64(f.Lost) }))
	return m
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Embedded engines side by side\n\n")
	fmt.Fprintln(&b, r.machine)
	fmt.Fprintf(&b, "- Keys of 16 bytes, values of %d random bytes. Each phase of each store runs in a process of its own, after a sync of everything that earlier phases wrote; the stores take turns; %s.\n", valueBytes, whatCounts(r.options.rounds))
	fmt.Fprintf(&b, "- pogreb v0.10.2, pebble v2.1.7 and rosedb v2.4.0 have their defaults. Each store has %d keys; %s.\n", r.options.keys, runtime.Version())
	fmt.Fprintf(&b, "- There are %d rounds. Synced puts and transactions of %d writers, unsynced puts, and the gets of one goroutine take at least %v each, after a warm-up. The rest takes about %v. "+
		"Unsynced puts fill new stores until the time is over. A ratio is the median of the ratios of the rounds, with the lowest and the highest one.\n", r.options.rounds, syncWriters, r.options.length, briefly(r.options.length))
	r.ratios(&b)
	r.table(&b)
	return b.String() + r.more
}

// ratios writes each of our rates beside that of the fastest other store, and beside its floor.
func (r *report) ratios(b *strings.Builder) {
	ours := r.median(engines[0].name)
	put, synced := func(f figures) float64 { return f.PutPerSecond }, func(f figures) float64 { return f.Synced64PerSecond }
	get, get2 := func(f figures) float64 { return f.GetPerSecond }, func(f figures) float64 { return f.Get2PerSecond }
	b.WriteString("\nA floor is the same work without a store: a write call that appends a key and a value to a file; one write and one fdatasync for the keys and values of all writers; a copy of a random value from an array in memory.\n\n")
	b.WriteString("| rate | raftcask, per second | the fastest other | raftcask, × that | floor | raftcask, × the floor |\n|---|---:|---|---:|---:|---:|\n")
	for _, row := range []struct {
		what         string
		floor        float64
		ours, theirs func(figures) float64
	}{
		{fmt.Sprintf("synced puts, %d writers", syncWriters), ours.Floors.Synced, synced, synced},
		{"unsynced puts", ours.Floors.Append, put, put},
		{"unsynced puts, `MapWrites`", ours.Floors.Append, func(f figures) float64 { return f.MappedPutPerSecond }, put},
		{"gets, 1 goroutine", ours.Floors.Read, get, get},
		{"gets, 2 goroutines", ours.Floors.Read2, get2, get2},
	} {
		name, best := "", 0.0
		for _, e := range engines[1:] {
			if v := row.theirs(r.median(e.name)); v >= best {
				name, best = e.name, v
			}
		}
		ratio := rounds.Of(r.rounds[engines[0].name], row.ours).Over(rounds.Of(r.rounds[name], row.theirs))
		fmt.Fprintf(b, "| %s | %.0f | %s, %.0f | %v | %.0f | %.2f |\n", row.what, row.ours(ours), name, best, ratio, row.floor, row.ours(ours)/row.floor)
	}
	fmt.Fprintf(b, "| synced puts, 1 writer | %.0f | | | %.0f | %.2f |\n", ours.SyncedPerSecond, ours.RawPerSecond, ours.SyncedPerSecond/ours.RawPerSecond)
	fmt.Fprintf(b, "\nAfter a SIGKILL, raftcask opens in %.2f s, takes %.0f bytes of memory for a key, and has lost %d keys.\n", ours.OpenSeconds, ours.MemoryPerKey, ours.Lost)
}

func (r *report) table(b *strings.Builder) {
	b.WriteString("\nPuts without sync by one goroutine; gets of random keys, every value compared once before; memory is RSS after opening, less that of the empty process; the store is opened after a SIGKILL; \"lost\" counts the keys that were missing then, and they were put again before the gets.\n\n")
	b.WriteString("| engine | put/s | get/s, 1 goroutine | get/s, 2 | allocations per get | memory per key, B | open, s | lost keys |\n|---|---:|---:|---:|---:|---:|---:|---:|\n")
	for _, e := range engines {
		m := r.median(e.name)
		fmt.Fprintf(b, "| %s | %.0f | %.0f | %.0f | %.1f | %.0f | %.2f | %d |\n", e.name, m.PutPerSecond, m.GetPerSecond, m.Get2PerSecond, m.GetAllocs, m.MemoryPerKey, m.OpenSeconds, m.Lost)
		if e.takesBuffer {
			fmt.Fprintf(b, "| %s, caller's buffer | | %.0f | | %.1f | | | |\n", e.name, m.GetIntoPerSecond, m.GetIntoAllocs)
		}
	}
	b.WriteString("\nSynced puts. Raw appends the same bytes to a file, with an fdatasync each time. It takes turns with the one writer, in the same process. The file of raw grows; raftcask writes into space that it has reserved, so its fdatasync has no new size to commit.\n\n")
	fmt.Fprintf(b, "| engine | a put waits for | 1 writer/s | of raw | %d writers/s |\n|---|---|---:|---:|---:|\n", syncWriters)
	for _, e := range engines {
		m := r.median(e.name)
		fmt.Fprintf(b, "| %s | %s | %.0f | %.2f | %.0f |\n", e.name, e.syncs, m.SyncedPerSecond, m.SyncedPerSecond/m.RawPerSecond, m.Synced64PerSecond)
	}
}

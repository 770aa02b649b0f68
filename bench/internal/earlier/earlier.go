// Package earlier compares the embedded engine with that of an earlier release. It builds one
// program with both, and runs the two in turns. The working directory must be bench.
package earlier

import (
	"context"
	_ "embed" // for source
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/raftcask/raftcask/bench/internal/rounds"
)

//go:embed testdata/rates.go
var source []byte

// Rates are calls in a second of processor time, by one goroutine and without syncs.
// MemoryKiB is the anonymous memory of the process afterwards.
type Rates struct{ Puts, MappedPuts, Gets, MemoryKiB float64 }

// Compare returns the median rates of this checkout and of a release, which may be a commit. It
// works in dir.
func Compare(ctx context.Context, release, dir string, turns int) (now, before Rates, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return now, before, err
	}
	unpacked, main := filepath.Join(dir, "earlier"), filepath.Join(dir, "rates.go")
	if err := os.WriteFile(main, source, 0o644); err != nil {
		return now, before, err
	}
	programs := []string{filepath.Join(dir, "now"), filepath.Join(dir, "before")}
	for _, step := range [][]string{
		{"../tests/releases/unpack", release, unpacked},
		{"go", "-C", "..", "build", "-o", programs[0], main},
		{"go", "-C", unpacked, "build", "-o", programs[1], main},
	} {
		if out, err := exec.CommandContext(ctx, step[0], step[1:]...).CombinedOutput(); err != nil {
			return now, before, fmt.Errorf("%q: %w: %s", step, err, out)
		}
	}
	var all [2][]Rates
	for i := range 2 * turns {
		var r Rates
		out, err := exec.CommandContext(ctx, programs[i%2], programs[i%2]+".store").CombinedOutput()
		if err == nil {
			_, err = fmt.Sscan(string(out), &r.Puts, &r.MappedPuts, &r.Gets, &r.MemoryKiB)
		}
		if err != nil {
			return now, before, fmt.Errorf("%s: %w: %s", programs[i%2], err, out)
		}
		all[i%2] = append(all[i%2], r)
	}
	return median(all[0]), median(all[1]), nil
}

func median(all []Rates) Rates {
	middle := func(figure func(Rates) float64) float64 { return rounds.Of(all, figure).Median() }
	return Rates{
		middle(func(r Rates) float64 { return r.Puts }), middle(func(r Rates) float64 { return r.MappedPuts }),
		middle(func(r Rates) float64 { return r.Gets }), middle(func(r Rates) float64 { return r.MemoryKiB }),
	}
}

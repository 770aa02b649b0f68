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
	"slices"
)

//go:embed testdata/rates.go
var source []byte

// Rates are calls in a second of processor time, by one goroutine and without syncs.
type Rates struct{ Puts, MappedPuts, Gets float64 }

// Compare returns the median rates of this checkout and of a release, which may be a commit. It
// works in dir.
func Compare(ctx context.Context, release, dir string, rounds int) (now, before Rates, err error) {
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
	for i := range 2 * rounds {
		var r Rates
		out, err := exec.CommandContext(ctx, programs[i%2], programs[i%2]+".store").CombinedOutput()
		if err == nil {
			_, err = fmt.Sscan(string(out), &r.Puts, &r.MappedPuts, &r.Gets)
		}
		if err != nil {
			return now, before, fmt.Errorf("%s: %w: %s", programs[i%2], err, out)
		}
		all[i%2] = append(all[i%2], r)
	}
	return median(all[0]), median(all[1]), nil
}

func median(rounds []Rates) Rates {
	var puts, mapped, gets []float64
	for _, r := range rounds {
		puts, mapped, gets = append(puts, r.Puts), append(mapped, r.MappedPuts), append(gets, r.Gets)
	}
	middle := func(all []float64) float64 {
		slices.Sort(all)
		return all[len(all)/2]
	}
	return Rates{middle(puts), middle(mapped), middle(gets)}
}

package main

import (
	"context"
	_ "embed" // for embeddedSource
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
)

//go:embed testdata/embedded.go
var embeddedSource []byte

// measureEmbedded builds one program with the engines of both versions, and compares warm gets.
func measureEmbedded(ctx context.Context, o options, page io.Writer) error {
	earlier, source := filepath.Join(o.Dir, "earlier"), filepath.Join(o.Dir, "embedded.go")
	if err := os.WriteFile(source, embeddedSource, 0o644); err != nil {
		return err
	}
	programs := []string{filepath.Join(o.Dir, "now"), filepath.Join(o.Dir, "before")}
	for _, step := range [][]string{
		{"../tests/releases/unpack", o.commit, earlier},
		{"go", "-C", "..", "build", "-o", programs[0], source},
		{"go", "-C", earlier, "build", "-o", programs[1], source},
	} {
		if _, err := output(step[0], step[1:]...); err != nil {
			return err
		}
	}
	var gets [2][]float64
	for i := range 2 * 3 * o.rounds {
		out, err := outputOf(exec.CommandContext(ctx, programs[i%2], programs[i%2]+".store"))
		rate, malformed := strconv.ParseFloat(out, 64)
		if err := errors.Join(err, malformed); err != nil {
			return err
		}
		gets[i%2] = append(gets[i%2], rate)
	}
	now, before := median(gets[0]), median(gets[1])
	fmt.Fprintf(page, "\n## The embedded engine\n\nWarm gets in a second of processor time: %.0f, and %.0f with the earlier release. That is %.2f times (target %s).\n",
		now, before, now/before, (&row{target: 0.97}).verdict(now/before))
	return nil
}

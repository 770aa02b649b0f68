package main

import (
	"context"
	"fmt"
	"io"

	"github.com/raftcask/raftcask/bench/internal/earlier"
)

// measureEmbedded compares warm gets of the engines of both versions.
func measureEmbedded(ctx context.Context, o options, page io.Writer) error {
	now, before, err := earlier.Compare(ctx, o.commit, o.Dir, 3*o.rounds)
	if err != nil {
		return err
	}
	ratio := now.Gets / before.Gets
	fmt.Fprintf(page, "\n## The embedded engine\n\nWarm gets in a second of processor time: %.0f, and %.0f with the earlier release. That is %.2f times (target %s).\n",
		now.Gets, before.Gets, ratio, (&row{target: 0.97}).verdict(ratio))
	return nil
}

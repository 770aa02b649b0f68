package main

// This file compares the import of an RDB file with that of the server that has written it.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/internal/rig"
)

// copies has the two imports. Of a row, only ready and peakBytes are set.
type copies struct{ server, file row }

// compareFile imports the same data twice, each time into a new cluster.
func compareFile(ctx context.Context, o options) (c copies, err error) {
	all := &servers{options: o}
	if all.dir, err = os.MkdirTemp(o.Dir, "raftcask-bench-"); err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, all.stop()) }()
	old, err := all.startRedis(ctx, o.port+50)
	if err != nil {
		return c, err
	}
	if err := errors.Join(fill(ctx, old, size{keys: o.keys, queue: o.queue}), old.Save(ctx).Err()); err != nil {
		return c, err
	}
	if c.server, err = importOnce(ctx, o, "redis://"+old.Options().Addr); err != nil {
		return c, err
	}
	c.file, err = importOnce(ctx, o, filepath.Join(all.running[0].Leader.Dir, "dump.rdb"))
	return c, err
}

func importOnce(ctx context.Context, o options, source string) (r row, err error) {
	all := &servers{options: o}
	if all.dir, err = os.MkdirTemp(o.Dir, "raftcask-bench-"); err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, all.stop()) }()
	cluster, err := all.startCluster(ctx)
	if err != nil {
		return r, err
	}
	began := time.Now()
	p, err := rig.StartLogged(exec.Command(o.Bin, "import", source, "--addr", cluster.Options().Addr), filepath.Join(all.dir, "import.log"))
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, p.Kill()) }()
	_ = r.watch(ctx, p, func() (bool, error) { return false, nil }) // it ends with the command, or with ctx
	r.ready = time.Since(began)
	if code, err := p.Wait(time.Second); code != 0 || err != nil {
		return r, errors.Join(err, errors.New(p.Tail()))
	}
	return r, nil
}

func fileSection(o options, c copies) string {
	line := func(source string, r row) string {
		return fmt.Sprintf("| %s | %d | %d | %.1f | %d |\n", source, o.keys, o.queue, r.ready.Seconds(), r.peakBytes>>20)
	}
	return "\n## An RDB file\n\n`import` without `--follow`, while nobody writes.\n\n" +
		"| source | keys | jobs | s | command's peak, MiB |\n|---|--:|--:|--:|--:|\n" +
		line("the running Redis", c.server) + line("its `dump.rdb`", c.file) +
		fmt.Sprintf("\n- The file takes **%.2f** times as long as the server (target 1 or less: %s).\n",
			c.file.ready.Seconds()/c.server.ready.Seconds(), program.Verdict(c.file.ready <= c.server.ready))
}

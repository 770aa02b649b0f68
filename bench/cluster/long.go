package main

// The second part of -greedy: how long another client's SET waits beside one long command, and how
// much memory that command takes, here and in one Redis.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strconv"
	"time"
)

// longCommand is one command on n members or keys.
type longCommand struct {
	name    string
	part    int // it works on this part of the members
	prepare func(ctx context.Context, addr string, n int) error
	args    func(n int) []string
}

const writingScript = `for i = 1, ARGV[1] do redis.call('SET', 'written:' .. i, i) end return 1`

func longCommands() []longCommand {
	set := func(ctx context.Context, addr string, n int) error {
		return fill(ctx, addr, 0, n, []string{"SADD", "source"}, func(i int) []string { return []string{member(i)} })
	}
	keys := func(ctx context.Context, addr string, n int) error {
		return fill(ctx, addr, 0, n, []string{"MSET"}, func(i int) []string { return []string{member(i), "v"} })
	}
	fixed := func(args ...string) func(int) []string { return func(int) []string { return args } }
	return []longCommand{
		{"SUNIONSTORE", 1, set, fixed("SUNIONSTORE", "result", "source")},
		{"ZUNIONSTORE", 1, set, fixed("ZUNIONSTORE", "result", "1", "source")},
		{"SORT", 1, set, fixed("SORT", "source", "ALPHA", "STORE", "result")},
		{"COPY", 1, set, fixed("COPY", "source", "result")},
		{"a script that writes keys", 10, nil, func(n int) []string { return []string{"EVAL", writingScript, "0", strconv.Itoa(n)} }},
		{"FLUSHDB beside another database", 1, keys, fixed("FLUSHDB")},
		{"DEL", 2, keys, func(n int) []string {
			args := []string{"DEL"}
			for i := range n {
				args = append(args, member(i))
			}
			return args
		}},
	}
}

// longResult is what one server has done with one command.
type longResult struct {
	took, longest time.Duration // the command, and the slowest SET
	failed        int           // SETs, and the command itself
	rise          int64         // of the resident memory, in bytes
}

func (r longResult) String() string {
	return fmt.Sprintf("%s | %.2f s | %d | %d MB", ms(r.longest), r.took.Seconds(), r.failed, r.rise>>20)
}

// measureLong starts both servers anew for each command, so that memory which an earlier one has
// freed hides no rise.
func measureLong(ctx context.Context, o options, w io.Writer) error {
	fmt.Fprint(w, "\n## Beside one long command\n\nAnother client sends SET every 5 ms, in another database. Redis has `appendfsync always`.\n")
	fmt.Fprint(w, "Growth is the time of the command, divided by its time for a tenth of the size. The aim is at most 15.\n\n")
	fmt.Fprint(w, "| beside | members or keys | growth | longest SET | the command | errors | memory rises by | Redis: longest SET | the command | errors | memory rises by |\n|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n")
	for _, c := range longCommands() {
		if !o.selects(c.name) {
			continue
		}
		n := o.large / 10 / c.part
		tenth, err := c.measureHere(ctx, o, n/10, 0)
		if err != nil {
			return fmt.Errorf("%s, a tenth: %w", c.name, err)
		}
		here, err := c.measureHere(ctx, o, n, aftermath)
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		there, err := c.measureRedis(ctx, o, n)
		if err != nil {
			return fmt.Errorf("%s in Redis: %w", c.name, err)
		}
		here.failed += tenth.failed
		fmt.Fprintf(w, "| %s | %d | %.1f | %v | %v |\n", c.name, n, here.took.Seconds()/tenth.took.Seconds(), here, there)
	}
	return nil
}

// aftermath is how long SETs go on after a command: followers apply it later, and sweeps follow it.
const aftermath = time.Second

func (c longCommand) measureHere(ctx context.Context, o options, n int, after time.Duration) (r longResult, err error) {
	err = withCluster(ctx, o, func(ours *raftcaskServer, leader string) error {
		pid, err := ours.pid(leader)
		if err == nil {
			r, err = c.measure(ctx, leader, pid, n, after)
		}
		return err
	})
	return r, err
}

func (c longCommand) measureRedis(ctx context.Context, o options, n int) (r longResult, err error) {
	err = inDirectory(o, func(dir string) error {
		redis, err := startRedis(ctx, filepath.Join(dir, "redis"), o.port+200)
		if err != nil {
			return err
		}
		r, err = c.measure(ctx, redis.addr, redis.PID(), n, aftermath)
		return errors.Join(err, redis.stop())
	})
	return r, err
}

func (c longCommand) measure(ctx context.Context, addr string, pid, n int, after time.Duration) (r longResult, err error) {
	if c.prepare != nil {
		if err := c.prepare(ctx, addr, n); err != nil {
			return r, err
		}
	}
	long, err := dial(ctx, addr)
	if err != nil {
		return r, err
	}
	defer long.close()
	other, err := dial(ctx, addr)
	if err != nil {
		return r, err
	}
	defer other.close()
	if err := errors.Join(expect("OK")(other.do("SELECT", "1")), expect("OK")(other.do("SET", "other", "v"))); err != nil {
		return r, err
	}
	args, before, ended := c.args(n), resident(pid), make(chan error, 1)
	var took time.Duration
	go func() {
		begin := time.Now()
		_, err := long.do(args...)
		took = time.Since(begin)
		time.Sleep(after)
		ended <- err
	}()
	for {
		begin := time.Now()
		if reply, _ := other.do("SET", "other", "v"); reply != "OK" {
			r.failed++
		}
		r.longest, r.rise = max(r.longest, time.Since(begin)), max(r.rise, resident(pid)-before)
		select {
		case err := <-ended:
			if r.took = took; err != nil {
				r.failed++
			}
			return r, nil
		case <-time.After(5 * time.Millisecond):
		}
	}
}

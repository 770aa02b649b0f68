package workload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// At each checkpoint the histories end, and the clients go on with new keys. Nobody writes the old
// keys any more, so they must keep their values. readAll notes these values, and checkSettled
// compares the keys with them at every checkpoint.

// readAll reads the keys of every group through every node. These reads are the last operations in
// the histories.
func (f *Traffic) readAll() {
	f.t.Helper()
	var groups, unsettled []string
	f.history.mu.Lock()
	for group, ops := range f.history.groups {
		groups = append(groups, group)
		if strings.HasPrefix(group, "expiry") || mayStillRun(ops, f.now()) {
			unsettled = append(unsettled, group)
		}
	}
	f.history.mu.Unlock()
	slices.Sort(groups)
	for i, addr := range f.addrs {
		c := f.raw(addr)
		for _, group := range groups {
			args := []string{"MGET"}
			for slot := range slots {
				args = append(args, fmt.Sprintf("%s-%d", group, slot))
			}
			call := f.now()
			values := mustRead(f.t, c, args)
			f.history.add(group, 1000+i, opInput{args: args, call: call, ret: f.now()}, values)
			if slices.Contains(unsettled, group) {
				continue
			}
			for slot, value := range values {
				f.settled[args[1+slot]] = value
			}
		}
		c.close()
	}
}

// mayStillRun reports whether a client has lately given up a long command. "A long command may take
// 30 s. It goes on if its client leaves" (docs/transactions.md).
func mayStillRun(ops []porcupine.Operation, now int64) bool {
	return slices.ContainsFunc(ops, func(op porcupine.Operation) bool {
		in, _ := op.Input.(opInput)
		return in.ret == forever && slices.Contains(in.args, longMoveScript) && time.Duration(now-in.call) < harness.OpTimeout+30*time.Second
	})
}

// checkSettled reads all keys whose values readAll has noted, and compares them with these values.
func (f *Traffic) checkSettled() (violations []error) {
	f.t.Helper()
	c := f.raw(f.addrs[f.rng.IntN(len(f.addrs))])
	defer c.close()
	const together = 500
	for keys := range slices.Chunk(slices.Sorted(maps.Keys(f.settled)), together) {
		values := mustRead(f.t, c, append([]string{"MGET"}, keys...))
		violations = append(violations, compareSettled(c.addr, keys, values, f.settled)...)
	}
	return violations[:min(len(violations), 10)]
}

func compareSettled(node string, keys []string, values []any, settled map[string]any) (violations []error) {
	for i, key := range keys {
		if want := settled[key]; values[i] != want {
			violations = append(violations, fmt.Errorf("%s: %s held %.60q, now %.60q, and nobody wrote it", node, key, want, values[i]))
		}
	}
	return violations
}

// mustRead reads from a cluster that nobody disturbs. It returns the reply to the last command.
func mustRead(t testing.TB, c *rawCaller, commands ...[]string) []any {
	t.Helper()
	for deadline := time.Now().Add(HealBound); ; {
		ctx, cancel := context.WithTimeout(context.Background(), harness.OpTimeout)
		a := c.call(ctx, commands...)[len(commands)-1]
		cancel()
		values, ok := a.reply.([]any)
		if a.outcome == harness.Acknowledged && ok {
			return values
		}
		if time.Now().After(deadline) {
			t.Fatalf("%.60q through %s: %v", commands, c.addr, a)
			return nil
		}
		time.Sleep(20 * time.Millisecond)
	}
}

package software

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestFlushIsUndoneBesideWorkers does what docs/backup.md says. Each queue has a backlog when it is
// flushed, and gets new jobs before and during the restore. Every job must run once.
func TestFlushIsUndoneBesideWorkers(t *testing.T) {
	t.Parallel()
	addr := startCluster(t)[0]
	binary, backup := buildProgram(t), filepath.Join(t.TempDir(), "backup")
	raftcask := func(args ...string) {
		if out, err := exec.CommandContext(t.Context(), binary, append(args, "--addr", addr)...).CombinedOutput(); err != nil {
			t.Errorf("raftcask %q: %v\n%s", args, err, out)
		}
	}
	f := &fleet{t: t, own: connect(t, addr)}
	signal := func(q *queueRun, s syscall.Signal) {
		if err := syscall.Kill(-q.worker.pid, s); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range queuePrograms {
		q := startQueue(t, p, addr)
		signal(q, syscall.SIGSTOP) // before it has connected, so that a backlog grows
		f.queues = append(f.queues, q)
	}
	enqueue := func(q *queueRun) error {
		for range 20 {
			name := fmt.Sprint("plain", q.asked)
			q.asked++
			if _, err := fmt.Fprintln(q.in, name); err != nil || !q.answers.Scan() || q.answers.Text() != name {
				return fmt.Errorf("%s was not enqueued: %s", name, q.answers.Text())
			}
			q.enqueued = append(q.enqueued, name)
		}
		return nil
	}
	f.each("the backlog", f.queues, enqueue)
	raftcask("backup", backup)
	raftcask("do", "FLUSHALL")
	f.each("new jobs", f.queues, enqueue)
	for _, q := range f.queues {
		signal(q, syscall.SIGCONT)
	}
	f.busy("the restore", f.queues, func() {
		// Strings that the programs have set again cannot be merged, and make the exit code 1.
		out, _ := exec.CommandContext(t.Context(), binary, "restore", backup, "--all", "--merge", "--addr", addr).CombinedOutput()
		if !strings.Contains(string(out), "; 0 problems") || strings.Count(string(out), "left out:") != strings.Count(string(out), "strings cannot be merged") {
			t.Errorf("restore: %s", out)
		}
	})
	f.each("the lost jobs", f.queues, func(q *queueRun) error { return q.await(q.enqueued) })
	f.each("the end", f.queues, (*queueRun).finish)
}

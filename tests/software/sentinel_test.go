package software

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/internal/rig"
)

// TestWorkersWithThePrintedSettingsOutliveTheirMachine loses the leader, which is also the first
// of the Sentinels. Celery asks the Redis ports, and the other programs ask the Sentinel ports.
func TestWorkersWithThePrintedSettingsOutliveTheirMachine(t *testing.T) {
	t.Parallel()
	c := startChecklistCluster(t)
	leader, follower := c.findRoles()
	addrs := slices.Clone(c.addrs)
	first := slices.Index(addrs, leader.Options().Addr)
	addrs[0], addrs[first] = addrs[first], addrs[0]
	f := &fleet{t: t, own: leader}
	for _, p := range queuePrograms {
		sentinels := addrs
		if p.name != "Celery" {
			sentinels = sentinelPorts(t, leader, addrs)
		}
		f.queues = append(f.queues, c.startQueue(p.withPrintedSettings(t, sentinels), follower.Options().Addr))
	}
	f.each("the start", f.queues, func(q *queueRun) error { return errors.Join(q.produce(3, plainKind), q.await(q.enqueued)) })
	checkNothingDenied(t, leader)

	f.idle("the loss of their machine", func() {
		f.loseMachine(f.pid(leader))
		f.own = follower
	})
	f.each("retries and scheduled jobs", f.queues, func(q *queueRun) error {
		return errors.Join(f.poll(func(context.Context) error { return q.produce(len(allKinds), allKinds) }), q.await(q.enqueued))
	})
}

// TestBusyWorkersLoseNoJobWhenTheirNodeIsKilled kills the leader, to which the printed settings
// connect all workers, while they work off a backlog. Jobs may run twice, but each must
// have the right outcome.
func TestBusyWorkersLoseNoJobWhenTheirNodeIsKilled(t *testing.T) {
	t.Parallel()
	c := startChecklistCluster(t)
	f := &fleet{t: t}
	f.own, _ = c.findRoles()
	for _, p := range queuePrograms {
		p = p.withSettings(p.wholeSettings(t, c.addrs))
		switch p.name {
		case "Sidekiq": // with more threads, most kills meet a pop
			p.worker += " --concurrency 25"
		case "RQ": // the manual asks for a supervisor
			p.worker = `sh -c 'while :; do "$@"; done' supervisor ` + p.worker
		}
		f.queues = append(f.queues, c.startQueue(p, c.addrs[0]))
	}
	f.killLeadersDuringBacklogs(c, f.queues[1:2], busyKinds)
}

// TestCeleryWithoutChordsNeedsOnlyItsShortSettings leaves out the code for chords.
func TestCeleryWithoutChordsNeedsOnlyItsShortSettings(t *testing.T) {
	t.Parallel()
	c := startChecklistCluster(t)
	f := &fleet{t: t}
	f.own, _ = c.findRoles()
	f.queues = []*queueRun{c.startQueue(queuePrograms[1].withPrintedSettings(t, c.addrs), c.addrs[0])}
	f.killLeadersDuringBacklogs(c, f.queues, []string{"busy", "busy-chain", "busy-retry", "busy-group", "busy-later"})
}

// killLeadersDuringBacklogs checks that each job runs and has the right outcome.
func (f *fleet) killLeadersDuringBacklogs(c *checklistCluster, celery []*queueRun, kinds []string) {
	const kills = 3
	backlogs := map[string]int{"Sidekiq": 200, "Celery": 15, "RQ": 5}
	for range kills {
		f.each("a backlog", f.queues, func(q *queueRun) error { return f.holdBacklog(q, backlogs[q.name], kinds) })
		f.own, _ = c.findRoles()
		f.each("the release", f.queues, func(q *queueRun) error { return os.Remove(filepath.Join(q.dir, "hold")) })
		f.each("half of the backlog", f.queues[:1], func(q *queueRun) error {
			middle := len(q.enqueued) - backlogs[q.name]/2
			return q.await(q.enqueued[middle : middle+1])
		})
		f.restart(f.own, syscall.SIGKILL)
	}
	f.each("Celery's visibility timeout", celery, func(q *queueRun) error {
		return f.poll(func(context.Context) error { return q.command(q.queueProgram.producer+" restore", os.Stderr).Run() })
	})
	f.each("the end", f.queues, func(q *queueRun) error { return q.await(q.enqueued) })
	f.each("the outcomes", f.queues, (*queueRun).checkOutcomes)
	f.each("a break while Celery declares a queue", celery, func(q *queueRun) error {
		return q.command(q.queueProgram.producer+" interrupted", os.Stderr).Run()
	})
	f.each("a frozen node at Celery's first connection", celery, func(q *queueRun) error {
		return q.command(q.queueProgram.producer+" unanswered", os.Stderr).Run()
	})
}

// TestEarlierVersionsRunTheirJobsAcrossAFailover uses the libraries of Debian 12, with the changes
// that docs/reference/software.md has for them.
func TestEarlierVersionsRunTheirJobsAcrossAFailover(t *testing.T) {
	t.Parallel()
	c := startChecklistCluster(t)
	f := &fleet{t: t}
	f.own, _ = c.findRoles()
	diff, err := os.ReadFile(printedSettings(t, "reference/software.md", "Earlier", nil))
	mustSucceed(t, err)
	for _, p := range queuePrograms {
		path := p.wholeSettings(t, c.addrs)
		settings, err1 := os.ReadFile(path)
		changed, err2 := rig.ApplyDiff(string(settings), string(diff), p.name)
		mustSucceed(t, errors.Join(err1, err2, os.WriteFile(path, []byte(changed), 0o600)))
		p.system = debian12
		f.queues = append(f.queues, c.startQueue(p.withSettings(path), c.addrs[0]))
	}
	f.each("the start", f.queues, func(q *queueRun) error {
		return errors.Join(q.produce(3, plainKind), q.await(q.enqueued), q.checkOutcomes())
	})
	f.idle("kill -9 of the leader", func() { f.restart(f.own, syscall.SIGKILL) })
	f.each("all kinds of jobs", f.queues, func(q *queueRun) error {
		return errors.Join(q.produce(4, []string{"later", "retry", "chain", "chord"}), q.await(q.enqueued), q.checkOutcomes())
	})
}

// holdBacklog waits until the worker takes jobs. Then it makes the file "hold", and enqueues n jobs.
func (f *fleet) holdBacklog(q *queueRun, n int, kinds []string) error {
	// The producer may find its old connection closed.
	if err := f.poll(func(context.Context) error { return q.produce(1, busyKind) }); err != nil {
		return err
	}
	return errors.Join(
		q.await(q.enqueued[len(q.enqueued)-1:]),
		os.WriteFile(filepath.Join(q.dir, "hold"), nil, 0o600),
		f.poll(func(context.Context) error { return q.produce(n, kinds) }))
}

// withPrintedSettings returns the program as docs/queues.md sets it up, without chords.
func (p queueProgram) withPrintedSettings(t *testing.T, sentinels []string) queueProgram {
	t.Helper()
	return p.withSettings(printedSettings(t, "queues.md", p.name, sentinels))
}

// wholeSettings returns the path of the program's printed settings, with Celery's code for chords.
func (p queueProgram) wholeSettings(t *testing.T, sentinels []string) string {
	t.Helper()
	path := printedSettings(t, "queues.md", p.name, sentinels)
	if p.name == "Celery" {
		appendFile(t, path, samples+"celery_chords.py")
	}
	return path
}

// samples is the directory of the code that docs/queues.md links to.
const samples = "../../deploy/clients/"

// appendFile adds the code in the file at source to the settings at path.
func appendFile(t *testing.T, path, source string) {
	t.Helper()
	settings, err1 := os.ReadFile(path)
	more, err2 := os.ReadFile(source)
	mustSucceed(t, errors.Join(err1, err2))
	mustSucceed(t, os.WriteFile(path, slices.Concat(settings, more), 0o600))
}

func (p queueProgram) withSettings(path string) queueProgram {
	settings := "env SETTINGS=" + path + " "
	if p.name == "RQ" { // its settings are the worker
		p.worker = `PYTHONPATH=. sh -c 'exec /usr/bin/python3 "$SETTINGS"'`
	}
	p.worker, p.producer = settings+p.worker, settings+p.producer
	return p
}

// loseMachine freezes a node until the test ends, and makes its sockets drop all packets. Otherwise
// the kernel would go on answering keep-alives.
func (f *fleet) loseMachine(pid int) {
	f.signal(pid, syscall.SIGSTOP)
	f.t.Cleanup(func() { f.signal(pid, syscall.SIGCONT) }) // so that the cluster can stop
	process, err1 := unix.PidfdOpen(pid, 0)
	files, err2 := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
	if err := errors.Join(err1, err2); err != nil {
		f.t.Fatal(err)
	}
	defer func() { _ = unix.Close(process) }()
	dropAll := &unix.SockFprog{Len: 1, Filter: &unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}}
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name()) // never fails
		fd, err := unix.PidfdGetfd(process, number, 0)
		if errors.Is(err, unix.EBADF) { // closed just before the signal arrived
			continue
		} else if err != nil {
			f.t.Fatalf("take a file of the node: %v", err)
		}
		f.t.Cleanup(func() { _, _ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0), unix.Close(fd) })
		err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, dropAll)
		if err != nil && !errors.Is(err, unix.ENOTSOCK) && !errors.Is(err, unix.EOPNOTSUPP) { // a listener for Multipath TCP takes no filter
			f.t.Fatalf("silence a socket of the node: %v", err)
		}
	}
}

// printedSettings writes the code that a page of the manual has for a program to a file, with the
// addresses of a cluster, and returns its path.
func printedSettings(t *testing.T, name, program string, addrs []string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/" + name)
	block := regexp.MustCompile("(?s)\n####? " + program + "\\s.*?```\\w+\n(.*?)```").FindSubmatch(page)
	if err != nil || block == nil {
		t.Fatalf("no settings for %s: %v", program, err)
	}
	code := string(block[1])
	for i, addr := range addrs {
		host, port, _ := net.SplitHostPort(addr) // never fails
		printed := regexp.MustCompile(fmt.Sprintf(`10\.0\.0\.%d(\D+)(?:7379|26379)`, i+1))
		code = printed.ReplaceAllString(code, host+"${1}"+port)
	}
	path := filepath.Join(t.TempDir(), "settings")
	if err := os.WriteFile(path, []byte(code), 0o600); err != nil || strings.Contains(code, "10.0.0.") {
		t.Fatalf("the settings for %s: %v\n%s", program, err, code)
	}
	return path
}

package software

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// recoveryTimeout allows for the libraries' own timers, which take up to three minutes.
const recoveryTimeout = 3*time.Minute + testTimeout

// TestJobsOfKilledWorkersRunAgainWithThePrintedSettings runs the code under "Killed workers" in
// docs/queues.md.
func TestJobsOfKilledWorkersRunAgainWithThePrintedSettings(t *testing.T) {
	if testing.Short() {
		t.Skip("the libraries take two minutes to miss a worker")
	}
	t.Parallel()
	c := startChecklistCluster(t)
	f := &fleet{t: t}
	f.own, _ = c.findRoles()
	for _, p := range queuePrograms {
		if p.name == "Sidekiq" {
			p.worker += " --timeout 1"
		}
		f.queues = append(f.queues, c.startQueue(p.withPrintedRecovery(t, c.addrs), c.addrs[0]))
	}
	forking := f.queues[1:]
	f.each("kill -9 of the job's process", forking, func(q *queueRun) error {
		pid, err := f.startStuckJob(q)
		if err != nil {
			return err
		}
		f.signal(pid, syscall.SIGKILL)
		return q.await(q.enqueued)
	})

	f.each("a deploy", f.queues[:1], func(q *queueRun) error {
		if _, err := f.startStuckJob(q); err != nil {
			return err
		}
		f.signal(q.worker.pid, syscall.SIGTERM)
		<-q.worker.done
		q.startWorker(q.queueProgram.worker)
		return q.awaitWithin(testTimeout/2, q.enqueued) // the heartbeat would take a minute to expire
	})

	for _, q := range f.queues {
		f.killWorkerDuringJob(q)
		q.startWorker(q.queueProgram.worker)
	}
	killed := time.Now()
	f.each("kill -9 of the whole worker", f.queues, func(q *queueRun) error {
		err := q.awaitWithin(recoveryTimeout, q.enqueued)
		t.Logf("%s: waited for %v", q.name, time.Since(killed).Round(time.Second))
		return err
	})
	checkNothingDenied(t, f.own)
}

// withPrintedRecovery is withPrintedSettings, and adds the page's code for killed workers.
func (p queueProgram) withPrintedRecovery(t *testing.T, sentinels []string) queueProgram {
	t.Helper()
	path := printedSettings(t, "queues.md", p.name, sentinels)
	if p.name == "Sidekiq" {
		appendFile(t, path, samples+"sidekiq_reliable_fetch.rb")
	} else {
		appendFile(t, path, printedSettings(t, "queues.md", p.name+":", nil))
	}
	return p.withSettings(path)
}

// startStuckJob enqueues a job that hangs, and returns the process that runs it. By then the job
// has run for longer than redelivery protects it, so only the library can bring it back.
func (f *fleet) startStuckJob(q *queueRun) (pid int, err error) {
	if err := q.produce(1, []string{"stuck"}); err != nil {
		return 0, err
	}
	path := filepath.Join(q.dir, q.enqueued[len(q.enqueued)-1]+".pid")
	err = f.poll(func(context.Context) error {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		pid, err = strconv.Atoi(string(text))
		return err
	})
	return pid, err
}

// killWorkerDuringJob kills all processes of a worker, as the loss of its container would.
func (f *fleet) killWorkerDuringJob(q *queueRun) {
	f.t.Helper()
	pid, err := f.startStuckJob(q)
	if err != nil {
		f.t.Fatalf("%s: %v\n%s", q.name, err, q.log())
	}
	mustSucceed(f.t, syscall.Kill(-q.worker.pid, syscall.SIGKILL))
	<-q.worker.done
	if q.name == "RQ" { // its jobs leave the worker's process group
		f.signal(pid, syscall.SIGKILL)
	}
}

package world

// Workers of the SDK share the protected queues with the plain ones. Their processes end all the
// time, in the middle of their pops.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

const (
	// anyNode is the node of a pop by the SDK, which chooses its nodes by itself.
	anyNode = -1
	// longestStop is how late a stopped pop may return, by docs/go-sdk.md.
	longestStop = 4*time.Second + tickTime
)

// sdkWorker is one process, from its start to its end.
type sdkWorker struct {
	*workers
	computer *program
	process  *instance
	jobs     sync.Map // has the jobs that it has got as keys
}

// runSDKWorker lets a process work for a while. It is then canceled, closed or killed.
func (w *workers) runSDKWorker(computer *program) {
	s := &sdkWorker{workers: w, computer: computer, process: computer.startInstance()}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer s.process.kill(upTo(4 * time.Second))
	stopped := s.process.run(func() {
		var threads sync.WaitGroup
		for range 3 {
			threads.Go(func() { s.work(ctx) })
		}
		threads.Wait()
	})
	time.Sleep(upTo(pick(time.Second, 4*time.Second, 16*time.Second)))
	closeClient := func() { _ = s.process.db.Close() } // it never fails
	end := pick("canceled", "closed", "killed")
	w.say("the SDK worker on %v is %s", computer.addr, end)
	switch end {
	case "canceled":
		s.stop(cancel, stopped)
		s.stop(closeClient, stopped)
	case "closed":
		s.stop(closeClient, stopped)
	}
	if end == "killed" || s.isDisturbed(longestStop) {
		for job := range s.jobs.Range {
			w.unconfirmed.Store(job, true)
		}
	}
}

func (s *sdkWorker) stop(call func(), stopped <-chan struct{}) {
	late := time.After(longestStop)
	s.checked(workerStops)
	for _, done := range []<-chan struct{}{s.process.run(call), stopped} {
		select {
		case <-done:
		case <-late:
			s.object(workerStops, "the SDK worker on %v has not stopped within %v", s.computer.addr, longestStop)
			return
		}
	}
}

// work also checks that each pop learns its outcome. Redelivery would hide an abandoned pop.
func (s *sdkWorker) work(ctx context.Context) {
	for ctx.Err() == nil {
		sent := time.Now()
		pop, reply, err := s.pop(ctx)
		for _, job := range s.Take(reply, workload.Arrival{Pop: pop, Node: anyNode, Sent: sent, Answered: time.Now()}) {
			s.jobs.Store(job, true)
		}
		if s.objects(workerStops, errors.Is(err, client.ErrOutcomeUnknown), s.isDisturbed(time.Since(sent))) {
			s.object(workerStops, "%s on %v was abandoned in a healthy cluster: %v", pop, s.computer.addr, err)
		}
		if errors.Is(err, client.ErrClosed) {
			return
		}
		time.Sleep(upTo(tickTime))
	}
}

func (s *sdkWorker) pop(ctx context.Context) (name string, reply any, err error) {
	if s.plan.queues != workload.SortedSets && oneIn(2) {
		_, job, err := s.process.db.BRPop(ctx, s.Keys()...)
		if err != nil {
			return "BRPop", nil, err
		}
		return "BRPop", string(job), nil
	}
	var args []any
	for _, word := range s.SomePop(rand.New(rand.NewPCG(rand.Uint64(), 0))) {
		args = append(args, word)
	}
	reply, err = s.process.db.Do(ctx, args...)
	return fmt.Sprint("Do", args), reply, err
}

func (s *sdkWorker) isDisturbed(while time.Duration) bool {
	c := s.computer.lookBack(while+reconnectTime, allNodes)
	return c.struck || c.cutOff || c.outage > 0 || c.began > 0 || s.plan.hiccups > 0 || s.plan.hasLoad()
}

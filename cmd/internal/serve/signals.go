package serve

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// signalDelivery is how long the process waits for a signal that it has sent to itself.
const signalDelivery = time.Second

// cutOffBeforeExit closes the node's sockets before a second signal ends the process. It also
// closes them stopTimeout after the first signal, because a node that hangs in its start gets
// SIGKILL next. The caller must call exiting on every other way out.
func cutOffBeforeExit(sockets *network.Sockets, stopTimeout time.Duration) (exiting func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	running, cancel := context.WithCancel(context.Background())
	var watcher sync.WaitGroup
	watcher.Go(func() {
		select {
		case <-signals:
		case <-running.Done():
			return
		}
		overdue := time.AfterFunc(stopTimeout, sockets.CutOff)
		defer overdue.Stop()
		select {
		case second := <-signals:
			sockets.CutOff()
			dieOf(second)
		case <-running.Done():
		}
	})
	return func() {
		sockets.CutOff()
		signal.Stop(signals)
		cancel()
		watcher.Wait()
	}
}

// dieOf ends the process as if it had not caught sig.
func dieOf(sig os.Signal) {
	signal.Reset(sig)
	self, err := os.FindProcess(os.Getpid())
	if err == nil {
		err = self.Signal(sig)
	}
	if err == nil {
		time.Sleep(signalDelivery)
	}
	os.Exit(cli.ExitFailed) // Windows cannot send the signal, and a shell's background job ignores SIGINT
}

package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// stuckLog is a log on a disk that begins to hang at the line about a replaced directory.
type stuckLog struct {
	slog.Handler
	hangs   *atomic.Bool
	answers chan struct{}
}

func (l stuckLog) WithAttrs([]slog.Attr) slog.Handler { return l }

func (l stuckLog) Handle(ctx context.Context, line slog.Record) error {
	if strings.Contains(line.Message, "restarts with the new directory") {
		l.hangs.Store(true)
		<-l.answers
	}
	return l.Handler.Handle(ctx, line)
}

func TestNodeThatHangsInItsInternalRestartReleasesItsClients(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		var hangs atomic.Bool
		answers := make(chan struct{})
		answer := sync.OnceFunc(func() { close(answers) })
		defer answer()
		m := r.roles()[1]
		m.stop()
		m.change = func(cfg *Config) { cfg.Logger = slog.New(stuckLog{cfg.Logger.Handler(), &hangs, answers}) }
		m.start()
		r.awaitWhole()
		worker, err := r.client.Dial(r.t.Context(), m.ip.String()+":7379")
		if err != nil {
			r.t.Fatal(err)
		}
		defer worker.Close()
		fmt.Fprint(worker, "BLPOP jobs 0\r\n")

		m.disk = simdisk.NewMem()
		m.mount.use(m.disk)
		r.await("the restart hangs", hangs.Load)
		_ = worker.SetDeadline(time.Now().Add(restartStopTime + time.Second))
		if _, err := io.ReadAll(worker); errors.Is(err, os.ErrDeadlineExceeded) {
			r.t.Error("the worker still waits")
		}
		time.Sleep(time.Second)
		for _, port := range []string{":7379", ":8379", ":9379", ":10379"} {
			if _, err := r.client.Dial(r.t.Context(), m.ip.String()+port); err == nil {
				r.t.Errorf("port %s still accepts connections", port)
			}
		}
		answer()
		r.awaitWhole()
		if got := m.do("GET first"); got != "1" {
			r.t.Errorf("after the restart, a client gets %q", got)
		}
	})
}

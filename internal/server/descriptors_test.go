package server

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestNodesOutlastTooManyOpenFiles(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		var short atomic.Bool
		take := func() error {
			if short.Load() {
				return syscall.EMFILE
			}
			return nil
		}
		scarce := func(cfg *Config) { cfg.Host.FS = simdisk.NewScarce(cfg.Host.FS, take) }
		withRack(t, nodes, scarce, func(r *rack) {
			leader := r.leader()
			short.Store(true)
			r.await("a write needs a new segment", func() bool { return leader.do("SET page "+strings.Repeat("x", 30<<10)) != "+OK" })
			short.Store(false)
			r.set("page", "new")
			r.awaitWhole()
			r.mustHave("page", "new")
			r.mustHave("first", "1")
		})
	}
}

package clustertest

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestClockThatSticksIsNoticed(t *testing.T) {
	var mu sync.Mutex
	var released atomic.Bool
	mu.Lock()
	for want, test := range map[string]struct{ stick, release func() }{
		"sync.(*Mutex).Lock": {mu.Lock, mu.Unlock},
		"clustertest.spin":   {func() { spin(&released) }, func() { released.Store(true) }},
	} {
		begun := make(chan struct{})
		b := startBubble(t, func(*testing.T) {
			close(begun)
			test.stick()
		})
		<-begun
		if stacks := b.watch(time.Microsecond); !strings.Contains(stacks, want) {
			t.Errorf("%s is not blamed:\n%s", want, stacks)
		}
		test.release()
		<-b.done
	}
}

func spin(until *atomic.Bool) {
	for !until.Load() {
		runtime.Gosched()
	}
}

package rawtcp

import (
	"runtime"
	"syscall"
	"testing"
	"time"
)

func TestAwaitWaitsForInputThatHasArrived(t *testing.T) {
	for _, read := range []bool{false, true} {
		in := NewIntake()
		defer in.Close()
		near, far := pair(t)
		inlet := in.Add(near)
		inlet.Expect()
		in.Await(time.Hour) // nothing has arrived
		_, err := far.Write([]byte("x"))
		must(t, err)
		must(t, near.raw.Read(readable))
		if read {
			_, err = near.Read(make([]byte, 8))
			must(t, err)
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			in.Await(time.Hour)
		}()
		for !in.waiting.Load() {
			select {
			case <-done:
				t.Fatalf("read %v: Await has not waited for the input", read)
			default:
				runtime.Gosched()
			}
		}
		inlet.Taken()
		<-done
	}
}

func TestAwaitIgnoresBusyConnectionsAndEndsAtItsLimit(t *testing.T) {
	in := NewIntake()
	defer in.Close()
	near, far := pair(t)
	inlet := in.Add(near)
	for _, limit := range []time.Duration{time.Hour, time.Millisecond} {
		_, err := far.Write([]byte("x"))
		must(t, err)
		in.Await(limit)
		inlet.Expect()
	}
}

func readable(fd uintptr) bool {
	n, _, _ := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	return n > 0
}

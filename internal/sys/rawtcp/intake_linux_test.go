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
		t.Cleanup(in.Close)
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

// While Await waits for one connection, another one is served and goes idle.
func TestMessageDoesNotWaitForAClientThatWasServedMeanwhile(t *testing.T) {
	in := NewIntake()
	defer in.Close()
	arrived := func() (*conn, *Inlet) {
		near, far := pair(t)
		inlet := in.Add(near)
		inlet.Expect()
		_, err := far.Write([]byte("x"))
		must(t, err)
		must(t, near.raw.Read(readable))
		return near, inlet
	}
	_, slow := arrived()
	near, served := arrived()
	done := make(chan struct{})
	go func() {
		defer close(done)
		in.Await(time.Minute)
	}()
	for !in.waiting.Load() {
		runtime.Gosched()
	}
	_, err := near.Read(make([]byte, 8))
	must(t, err)
	served.Taken()
	served.Expect()
	near.in.buf = make([]byte, 8)
	must(t, near.raw.Control(func(fd uintptr) { near.in.readSome(fd) })) // a read that finds nothing
	if served.owes(served.state.Load(), true) {
		t.Error("Await would wait for an idle connection")
		served.Taken()
	}
	slow.Taken()
	<-done
}

func readable(fd uintptr) bool {
	n, _, _ := syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK)
	return n > 0
}

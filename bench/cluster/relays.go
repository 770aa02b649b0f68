package main

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"
)

// relayPieces is how many reads of a connection may be on their way. That limits no benchmark.
const relayPieces = 4096

// relays pass TCP connections on, and delay each direction.
type relays struct {
	delay   time.Duration
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newRelays(delay time.Duration) *relays {
	r := &relays{delay: delay}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// close ends all listeners and connections.
func (r *relays) close() {
	r.cancel()
	r.running.Wait()
}

// add listens at the first address, and connects each caller with the second one.
func (r *relays) add(from, to string) error {
	l, err := net.Listen("tcp", from)
	if err != nil {
		return err
	}
	context.AfterFunc(r.ctx, func() { _ = l.Close() })
	r.running.Go(func() {
		for caller, err := l.Accept(); err == nil; caller, err = l.Accept() {
			node, err := net.Dial("tcp", to)
			if err != nil {
				_ = caller.Close() // the node would have refused it too
				continue
			}
			r.running.Go(func() { r.carry(caller, node) })
			r.running.Go(func() { r.carry(node, caller) })
		}
	})
	return nil
}

// carry writes to dst what src sends, and closes dst when src has ended.
func (r *relays) carry(src, dst net.Conn) {
	type piece struct {
		due  time.Time
		data []byte
	}
	stop := context.AfterFunc(r.ctx, func() { _ = src.Close() })
	defer stop()
	queue := make(chan piece, relayPieces)
	defer close(queue)
	r.running.Go(func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			_, _ = dst.Write(p.data) // after an error, the other direction ends too
		}
		_ = dst.Close()
	})
	for buf := make([]byte, 256<<10); ; {
		n, err := src.Read(buf)
		if err != nil {
			return
		}
		queue <- piece{time.Now().Add(r.delay), slices.Clone(buf[:n])}
	}
}

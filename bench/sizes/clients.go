package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/client"
)

const (
	value       = "0123456789abcdef"
	writers     = 64
	commandKeys = 1000 // of one MSET or DEL
	pipelined   = 8    // MSETs that are on their way
)

// keyForm says what the keys look like: counted ones of 16 bytes if it is 0, and otherwise random
// ones of that length, which have nothing in common.
type keyForm int

// minRandomBytes keeps random keys distinct: their first 16 digits are a permutation of the number.
const minRandomBytes = 16

// key returns the i-th key.
func (f keyForm) key(i int) string { return string(f.append(nil, i)) }

func (f keyForm) append(b []byte, i int) []byte {
	if f == 0 {
		b = strconv.AppendInt(append(b, "key"...), 1e12+int64(i), 10)
		b[len(b)-13] = ':' // in the place of the leading 1
		return b
	}
	const odd = 0x9e3779b97f4a7c15
	end := len(b) + int(f)
	for n := uint64(i); len(b) < end; {
		n = (n + 1) * odd
		n ^= n >> 32
		b = fmt.Appendf(b, "%016x", n)
	}
	return b[:end]
}

func dial(ctx context.Context, addr string) (*client.Conn, error) {
	return client.Dial(ctx, client.Options{Addrs: []string{addr}, Timeout: time.Minute})
}

// do sends one command on a connection of its own.
func do(ctx context.Context, addr string, args ...string) (any, error) {
	c, err := dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }() // the reply was read
	return c.Do(ctx, args[0], args[1:]...)
}

// load writes the keys from … to-1. It speaks the protocol itself, which leaves the processors to
// the node.
func load(ctx context.Context, addr string, form keyForm, from, to int) error {
	c, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // all replies were read
	replies := bufio.NewReader(c)
	var command []byte
	head := fmt.Sprintf("$%d\r\n", len(form.key(0)))
	for waiting := 0; err == nil && (from < to || waiting > 0); err = cmp.Or(err, ctx.Err()) {
		if from == to || waiting == pipelined {
			var reply string
			if reply, err = replies.ReadString('\n'); err == nil && reply != "+OK\r\n" {
				err = fmt.Errorf("MSET: %q", reply)
			}
			waiting--
			continue
		}
		end := min(from+commandKeys, to)
		command = fmt.Appendf(command[:0], "*%d\r\n$4\r\nMSET\r\n", 1+2*(end-from))
		for ; from < end; from++ {
			command = append(form.append(append(command, head...), from), "\r\n$16\r\n"+value+"\r\n"...)
		}
		_, err = c.Write(command)
		waiting++
	}
	return err
}

// writes describes one load of SETs.
type writes struct {
	perSecond float64
	micros    float64         // the node's processor time for each
	took      []time.Duration // sorted
	keys      []string
}

// write lets clients set random ones of the first n keys, each with a suffix.
func write(ctx context.Context, to *node, n int, suffix string, d time.Duration) (w writes, err error) {
	var clients errgroup.Group
	before := machine.ProcessorTime(to.PID())
	took, keys, began := make([][]time.Duration, writers), make([][]string, writers), time.Now()
	for i := range writers {
		clients.Go(func() error {
			c, err := dial(ctx, to.RespAddr)
			if err != nil {
				return err
			}
			defer func() { _ = c.Close() }() // all replies were read
			for err == nil && (took[i] == nil || time.Since(began) < d) {
				k, sent := to.form.key(rand.IntN(n))+suffix, time.Now()
				_, err = c.Do(ctx, "SET", k, value)
				took[i], keys[i] = append(took[i], time.Since(sent)), append(keys[i], k)
			}
			return err
		})
	}
	err = clients.Wait()
	w.took, w.keys = slices.Concat(took...), slices.Concat(keys...)
	w.perSecond = float64(len(w.took)) / time.Since(began).Seconds()
	w.micros = (machine.ProcessorTime(to.PID()) - before).Seconds() * 1e6 / float64(len(w.took))
	slices.Sort(w.took)
	return w, err
}

func (w writes) latencies() string {
	at := func(q float64) float64 { return w.took[int(q*float64(len(w.took)-1))].Seconds() * 1000 }
	return fmt.Sprintf("%.1f / %.1f / %.0f", at(0.5), at(0.99), at(1))
}

// removeCreated deletes keys. It fails unless the node has all of them, and as many others as it
// should.
func removeCreated(ctx context.Context, addr string, created []string, others int) error {
	slices.Sort(created)
	for keys := range slices.Chunk(slices.Compact(created), commandKeys) {
		if err := expect(ctx, addr, len(keys), append([]string{"DEL"}, keys...)...); err != nil {
			return err
		}
	}
	return expect(ctx, addr, others, "DBSIZE")
}

func expect(ctx context.Context, addr string, want int, args ...string) error {
	got, err := do(ctx, addr, args...)
	if err == nil && got != int64(want) {
		err = fmt.Errorf("%s counts %v keys, not %d", args[0], got, want)
	}
	return err
}

package chaos

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// The faults in this file are greedy clients, and busy processes on the same machine.

const (
	greedyKeys       = 4
	greedyValueBytes = 1 << 20
)

// greedyFault connects greedy clients to the victims. These clients ask for more than their share,
// do not read the replies, or do not end their commands. Their keys are deleted when all faults are
// healed.
func greedyFault() fault {
	return fault{name: "greedy clients", inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
		ctx, cancel := context.WithCancel(context.Background())
		dial := f.checklist.Operator().Wrap((&net.Dialer{Timeout: time.Second}).DialContext) // an application may not send KEYS
		var clients sync.WaitGroup
		for _, m := range victims {
			for _, flood := range greedyFloods() {
				clients.Go(func() { sendFlood(ctx, dial, m.RespAddr(), flood) })
			}
		}
		f.afterwards = append(f.afterwards, func() { deleteGreedyKeys(f) })
		return func() {
			cancel()
			clients.Wait()
		}
	}}
}

func greedyKey(i int) string { return fmt.Sprint("greedy-", i) }

// greedyFloods returns one flood for each greedy client, which sends it again and again.
func greedyFloods() [][]byte {
	large := []string{"MGET"}
	gone := []string{"DEL"}
	for i := range greedyKeys {
		large = append(large, greedyKey(i))
	}
	for i := range 100_000 {
		gone = append(gone, fmt.Sprint("greedy-absent-", i))
	}
	value := strings.Repeat("x", greedyValueBytes)
	unfinished := harness.Encode("MSET", greedyKey(0), value, greedyKey(1), value)
	return [][]byte{
		harness.Encode("SET", greedyKey(0), value),
		harness.Encode(large...),
		harness.Encode("APPEND", greedyKey(1), "x"),
		harness.Encode("KEYS", "*"+strings.Repeat("a", 4000)+"b"),
		harness.Encode(gone...),
		unfinished[:len(unfinished)-1],
	}
}

// sendFlood sends the same commands again and again, and reads no answers. When the connection
// breaks or accepts no more data, sendFlood opens a new one.
func sendFlood(ctx context.Context, dial harness.Dial, addr string, flood []byte) {
	for ctx.Err() == nil {
		c, err := dial(ctx, "tcp", addr)
		if err != nil {
			harness.Sleep(ctx, 20*time.Millisecond)
			continue
		}
		socket := c
		if secured, ok := c.(*tls.Conn); ok {
			socket = secured.NetConn() // closing TLS would wait 5 s for room in the full socket
		}
		stop := context.AfterFunc(ctx, func() { _ = socket.Close() })
		for err == nil {
			_ = c.SetWriteDeadline(time.Now().Add(time.Second)) // fails only on a closed connection
			_, err = c.Write(flood)
		}
		stop()
		_ = socket.Close() // the server may have closed it
	}
}

// deleteGreedyKeys deletes what greedy clients wrote. One of their commands may still be under way
// and write a key again, which does no harm.
func deleteGreedyKeys(f *fleet) {
	f.t.Helper()
	args := []string{"DEL"}
	for i := range greedyKeys {
		args = append(args, greedyKey(i))
	}
	harness.Eventually(f.t, workload.HealBound, "the keys of greedy clients are deleted", func() error {
		if _, answered := f.operate(f.hosts[0], harness.OpTimeout, args...); !answered {
			return errors.New("DEL has no answer")
		}
		return nil
	})
}

// busyMachine runs eight computing processes for each core, and two processes that write and sync
// as fast as they can.
func busyMachine(dir string) fault {
	return fault{name: "busy machine", all: true, inject: func(f *fleet, _ []host, _ *rand.Rand) func() {
		commands := []string{
			"while :; do dd if=/dev/zero of=busy1 bs=64k count=50 conv=fdatasync 2>/dev/null; done",
			"while :; do dd if=/dev/zero of=busy2 bs=4k count=50 oflag=dsync 2>/dev/null; done",
		}
		for range 8 * runtime.NumCPU() {
			commands = append(commands, "while :; do :; done")
		}
		var all []*harness.Process
		for _, command := range commands {
			cmd := exec.Command("sh", "-c", command)
			cmd.Dir = dir
			p, err := harness.StartProcess(cmd)
			if err != nil {
				f.t.Errorf("busy machine: %v", err)
				continue
			}
			all = append(all, p)
		}
		return func() {
			for _, p := range all {
				// This also kills the children of the shell: StartProcess gives each command a
				// process group of its own.
				if err := syscall.Kill(-p.PID(), syscall.SIGKILL); err != nil {
					f.t.Errorf("end a busy process: %v", err)
				}
				_ = p.Kill() // also waits for the end of the process
			}
			for _, name := range []string{"busy1", "busy2"} {
				_ = os.Remove(filepath.Join(dir, name)) // may not exist yet
			}
		}
	}}
}

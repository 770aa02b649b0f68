package server

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// costs are what a node spends on one request of a client, which may be a pipeline.
type costs struct {
	allocations float64
	disk        float64 // system calls on the files of the store
	writes      float64 // write calls of the node, on files and sockets
}

// allocationsOfADeadline is the cost of context.WithDeadline.
const allocationsOfADeadline = 4

// TestCostsOfSetAndGet holds the speed of a node as counts, which do not depend on the machine. If
// a limit here has to rise, run make bench-compare first.
func TestCostsOfSetAndGet(t *testing.T) {
	var diskCalls atomic.Int64
	cfg := Config{}
	cfg.Engine.FS = simdisk.NewFaulty(vfs.OS(), func(simdisk.Op) *simdisk.Fault {
		diskCalls.Add(1)
		return nil
	})
	s := startPorts(t, cfg)
	conn, err := net.Dial("tcp", s.resp.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()

	const set, get = "*3\r\n$3\r\nSET\r\n$3\r\nk%02d\r\n$5\r\nvalue\r\n", "*2\r\n$3\r\nGET\r\n$3\r\nk%02d\r\n"
	for _, c := range []struct {
		name, command, reply string
		pipeline             int
		most                 costs
	}{
		{"16 SETs", set, "+OK\r\n", 16, costs{72, 2, 2.5}},
		{"SET", set, "+OK\r\n", 1, costs{52, 2, 2.5}},
		{"16 GETs", get, "$5\r\nvalue\r\n", 16, costs{52, 0, 1.5}},
		{"GET", get, "$5\r\nvalue\r\n", 1, costs{18, 0, 1.5}},
	} {
		var request []byte
		for i := range c.pipeline {
			request = fmt.Appendf(request, c.command, i)
		}
		want := []byte(strings.Repeat(c.reply, c.pipeline))
		reply := make([]byte, len(want))
		hadSlack := false
		got := leastCosts(t, &diskCalls, func() {
			hadSlack = hadSlack || s.node.Load().Group().Slack() > 0
			if _, err := conn.Write(request); err != nil {
				t.Fatal(err)
			}
			if _, err := io.ReadFull(conn, reply); err != nil || !bytes.Equal(reply, want) {
				t.Fatalf("%s: %q, %v", c.name, reply, err)
			}
		})
		if hadSlack && c.command == get { // after a slow sync, a run of reads gets two deadlines
			c.most.allocations += 2 * allocationsOfADeadline
		}
		if vtime.HasRaceDetector() { // with the race detector, a sync.Pool drops items at random
			got.allocations = 0
		}
		t.Logf("%s: %+v", c.name, got)
		if got.allocations > c.most.allocations || got.disk > c.most.disk || got.writes > c.most.writes {
			t.Errorf("%s may cost at most %+v", c.name, c.most)
		}
	}
}

// TestListLeavesLittleGarbage counts the allocations of a node for a list as Kubernetes reads it.
func TestListLeavesLittleGarbage(t *testing.T) {
	const keys, limit = 5000, 500
	s := startPorts(t, Config{Etcd: Etcd{Address: Address{Bind: "127.0.0.1:0"}}})
	conn, err := grpc.NewClient(s.etcd.port.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	name, revision := func(i int) []byte { return fmt.Appendf(nil, "/list/%08d", i) }, int64(0)
	for first := 0; first < keys; first += 100 {
		var txn pb.TxnRequest
		for i := range 100 {
			put := &pb.PutRequest{Key: name(first + i), Value: make([]byte, 1<<10)}
			txn.Success = append(txn.Success, &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put}})
		}
		r, err := pb.NewKVClient(conn).Txn(t.Context(), &txn)
		if err != nil {
			t.Fatal(err)
		}
		revision = r.Header.Revision
	}
	least := math.Inf(1)
	for range 5 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for first := 0; first < keys; first += limit {
			var undecoded emptypb.Empty // so that the client allocates nothing for each key
			request := &pb.RangeRequest{Key: append(name(first-1), 0), RangeEnd: []byte("/list0"), Limit: limit, Revision: revision}
			err := conn.Invoke(t.Context(), pb.KV_Range_FullMethodName, request, &undecoded)
			if bytes := proto.Size(&undecoded); err != nil || bytes < limit<<10 {
				t.Fatalf("a page of %d bytes: %v", bytes, err)
			}
		}
		runtime.ReadMemStats(&after)
		least = min(least, float64(after.Mallocs-before.Mallocs)/keys)
	}
	if t.Logf("%.2f allocations for each key", least); least > 1 && !vtime.HasRaceDetector() {
		t.Error("a listed key may cost at most one allocation")
	}
}

// leastCosts returns the costs of a request in the cheapest of many short rounds. So it leaves out
// most of what the node and the runtime do in the background, which is more on a slow machine.
func leastCosts(t *testing.T, diskCalls *atomic.Int64, request func()) costs {
	const rounds, each = 25, 4
	least := costs{math.MaxInt32, math.MaxInt32, math.MaxInt32}
	for range rounds {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for range each {
			request()
		}
		runtime.ReadMemStats(&after)
		least.allocations = min(least.allocations, float64(after.Mallocs-before.Mallocs)/each)

		disk, writes := diskCalls.Load(), writeCalls(t) // apart, because writeCalls allocates
		for range each {
			request()
		}
		least.disk = min(least.disk, float64(diskCalls.Load()-disk)/each)
		least.writes = min(least.writes, (writeCalls(t)-writes)/each-1) // one is the client's
	}
	return least
}

// writeCalls returns how many write calls this process has made, or 0 if the kernel does not count.
func writeCalls(t *testing.T) (n float64) {
	text, _ := os.ReadFile("/proc/self/io")
	if _, rest, found := strings.Cut(string(text), "syscw:"); found {
		if _, err := fmt.Sscan(rest, &n); err != nil {
			t.Fatal(err)
		}
	}
	return n
}

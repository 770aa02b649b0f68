package integration

import (
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestCutOverNoticesAProgramThatWasStartedTooEarly(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET balance 0")
	move := harness.StartMove(t, "import", source.url(), "--replace", "--addr", to.Resp)
	move.Expect(moveReady)
	keepSending(t, to.Resp, inTurn("SET lock mine PX 600000"))
	move.Expect("somebody writes to the target")
	move.CutOver(1, `somebody writes to the target, or it evicts keys: the key "lock"`)
}

func TestMoveOfDatabaseZeroDeletesNothingInTheOthers(t *testing.T) {
	t.Parallel()
	node, redis := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, redis.Redis, "SELECT 5", "SET other 1")
	wantExit(t, node, 2, "must name one too", "export", "redis://"+redis.addr, "--db", "0", "--replace")
	harness.StartMove(t, "import", redis.url(), "--addr", node.Resp, "--db", "0", "--replace").End(2, "must name one too")
	wantExit(t, node, 0, "exported 0 keys", "export", "redis://"+redis.addr+"/0", "--db", "0", "--replace")
	if got := redis.Do("GET", "other"); got != "1" {
		t.Errorf("the key of database 5 is %v", got)
	}
}

func TestExportOfAnUnfinishedMoveDeletesNothingInRedis(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET early 1")
	move := harness.StartMove(t, "import", source.url(), "--addr", to.Resp)
	move.Expect(moveReady)
	if err := move.Kill(); err != nil {
		t.Fatal(err)
	}
	mustAll(t, source.Redis, "SET late 2")
	wantExit(t, to, 1, "a move that has not ended", "export", "redis://"+source.addr, "--replace")
	if got := fmt.Sprint(source.Do("MGET", "early", "late")); got != "[1 2]" {
		t.Errorf("Redis has %s", got)
	}
}

func TestMoveDoesNotCompareTheTargetWithItselfAfterTheAddressWasSwitched(t *testing.T) {
	t.Parallel()
	to, source := startWithAPI(t, 1).Nodes[0], startSource(t)
	mustAll(t, source.Redis, "SET balance old")
	addr, leadTo := startSwitch(t, source.addr)
	move := harness.StartMove(t, "import", "redis://"+addr, "--addr", to.Resp)
	move.Expect(moveReady)
	leadTo(to.Resp)
	mustAll(t, source.Redis, "CLIENT KILL TYPE normal", "SET balance new")
	move.End(1, "now leads to the target")
}

// startSwitch returns an address that leads to another one, as a name in DNS does. leadTo changes
// where new connections go.
func startSwitch(t *testing.T, first string) (addr string, leadTo func(string)) {
	t.Helper()
	listener, err := net.Listen("tcp", harness.FreeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	var behind atomic.Pointer[string]
	behind.Store(&first)
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // any end ends both sides
		_, _ = to.Close(), from.Close()
	}
	go func() {
		for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
			if out, err := net.Dial("tcp", *behind.Load()); err != nil {
				_ = in.Close()
			} else {
				go pass(in, out)
				go pass(out, in)
			}
		}
	}()
	return listener.Addr().String(), func(addr string) { behind.Store(&addr) }
}

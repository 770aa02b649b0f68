package integration

// These tests move from and to Redis installations whose master changes.

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// watched is a master with replicas and three Sentinels.
type watched struct {
	t         *testing.T
	servers   []redisSource // the first master comes first
	sentinels []string
	password  string // of the Sentinels
}

func startWatched(t *testing.T, replicas int, password string) *watched {
	t.Helper()
	master := startSource(t)
	w := &watched{t: t, servers: []redisSource{master}, password: password}
	for range replicas {
		w.servers = append(w.servers, startReplica(t, master))
	}
	for range 3 {
		addr := harness.FreeAddr(t)
		rig.StartRedisAt(t, addr, fmt.Sprintf("requirepass %q\nsentinel monitor jobs %s %s 2\n", password, master.host, master.port)+
			"sentinel down-after-milliseconds jobs 4000\nsentinel failover-timeout jobs 5000\n", "--sentinel")
		w.sentinels = append(w.sentinels, addr)
	}
	for _, addr := range w.sentinels {
		w.await(addr, "MASTER", fmt.Sprintf("num-slaves %d num-other-sentinels 2", replicas))
	}
	return w
}

func startReplica(t *testing.T, master redisSource) redisSource {
	t.Helper()
	replica := startSource(t)
	mustAll(t, replica.Redis, "REPLICAOF "+master.host+" "+master.port)
	replica.await(t, "INFO replication", "master_link_status:up")
	return replica
}

func writeText(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// ask sends SENTINEL with a subcommand for the master. It returns "" if there is no answer.
func (w *watched) ask(addr, subcommand string) string {
	conn, err := harness.TryDialRedis(addr)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if w.password != "" {
		_, _ = conn.Try("AUTH", w.password) // the next reply shows a failure
	}
	reply, _ := conn.Try("SENTINEL", subcommand, "jobs")
	return fmt.Sprint(reply)
}

func (w *watched) await(addr, subcommand, want string) {
	w.t.Helper()
	harness.Eventually(w.t, 2*time.Minute, "SENTINEL "+subcommand+" shows "+want, func() error {
		if got := w.ask(addr, subcommand); !strings.Contains(got, want) {
			return fmt.Errorf("%s", got)
		}
		return nil
	})
}

// master returns the server that the first Sentinel names.
func (w *watched) master() redisSource {
	named := w.ask(w.sentinels[0], "GET-MASTER-ADDR-BY-NAME")
	i := slices.IndexFunc(w.servers, func(s redisSource) bool { return strings.Contains(named, " "+s.port) })
	return w.servers[max(i, 0)]
}

// failOver has the Sentinels promote a replica. The old master goes on calling itself master.
func (w *watched) failOver() {
	w.t.Helper()
	old := w.master()
	harness.Eventually(w.t, 2*time.Minute, "the Sentinels have another master", func() error {
		if w.master().addr != old.addr {
			return nil
		}
		return fmt.Errorf("SENTINEL FAILOVER: %s", w.ask(w.sentinels[0], "FAILOVER"))
	})
}

// freeze stops a server as the loss of its machine does: its connections stay open.
func (s redisSource) freeze(t *testing.T) {
	t.Helper()
	if err := s.process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
}

// produce pushes jobs to the server that at returns, until stop is called. await returns when n
// more have been acknowledged.
func produce(t *testing.T, at func() string) (await func(n int), stop func()) {
	var pushed atomic.Int64
	var over atomic.Bool
	var producer sync.WaitGroup
	producer.Go(func() {
		for job := 0; !over.Load(); job++ {
			time.Sleep(20 * time.Millisecond)
			conn, err := harness.TryDialRedis(at())
			if err != nil {
				continue
			}
			limit := time.AfterFunc(time.Second, func() { _ = conn.Close() }) // the server may be frozen
			reply, _ := conn.Try("RPUSH", "jobs", strconv.Itoa(job))
			if _, acknowledged := reply.(int64); acknowledged {
				pushed.Add(1)
			}
			limit.Stop()
			_ = conn.Close()
		}
	})
	stop = func() { over.Store(true); producer.Wait() }
	t.Cleanup(stop)
	return func(n int) {
		t.Helper()
		want := pushed.Load() + int64(n)
		harness.Eventually(t, 2*time.Minute, "more jobs are pushed", func() error {
			if missing := want - pushed.Load(); missing > 0 {
				return fmt.Errorf("%d are missing", missing)
			}
			return nil
		})
	}, stop
}

// finishMove presses Enter. A cut-over that meets a failover may exit with 1, and the user then
// runs the command again.
func finishMove(t *testing.T, move *harness.Move, args []string) {
	t.Helper()
	for range 3 {
		if move.Finish() == 0 {
			return
		}
		if !strings.Contains(move.Output(), "no cut-over: ") {
			break
		}
		move = harness.StartMove(t, args...)
	}
	t.Fatal(move.Output())
}

func TestQueueMovesInWhileItsSentinelsFailOver(t *testing.T) {
	t.Parallel()
	rng, to, w := harness.NewRand(t), startWithAPI(t, 1).Nodes[0], startWatched(t, 2, "")
	await, stop := produce(t, func() string { return w.master().addr })
	args := []string{"import", w.servers[0].url(), "--addr", to.Resp}
	move := harness.StartMove(t, args...)
	move.Expect(moveReady)
	await(1 + rng.IntN(50))
	w.servers[0].freeze(t)
	move.Expect(moveNotReady, "following its master", moveReady)
	await(1 + rng.IntN(50))
	w.failOver()
	await(1 + rng.IntN(10))
	stop()
	finishMove(t, move, []string{"import", "redis://app:pw@" + w.sentinels[rng.IntN(3)], "--addr", to.Resp})
	wantSameData(t, w.master().addr, to.Resp)
}

func TestQueueMovesOutWhileItsSentinelsFailOver(t *testing.T) {
	t.Parallel()
	rng, from, w := harness.NewRand(t), startWithAPI(t, 1).Nodes[0], startWatched(t, 1, "")
	await, stop := produce(t, func() string { return from.Resp })
	args := []string{"export", "redis://" + w.sentinels[0], "--addr", from.Resp}
	move := harness.StartMove(t, args...)
	move.Expect(moveReady)
	await(1 + rng.IntN(50))
	w.failOver()
	await(1 + rng.IntN(10))
	stop()
	finishMove(t, move, args)
	wantSameData(t, from.Resp, w.master().addr)
}

func TestNothingIsTakenFromAMasterThatItsSentinelsDoNotConfirm(t *testing.T) {
	t.Parallel()
	to, w := startWithAPI(t, 1).Nodes[0], startWatched(t, 1, "watcher")
	old, file := w.servers[0], filepath.Join(harness.TempDir(t), "password")
	writeText(t, file, w.password)
	mustAll(t, old.Redis, "RPUSH jobs old", "ACL SETUSER app -subscribe +client|pause")
	harness.StartMove(t, "import", old.url(), "--addr", to.Resp).End(1, "name them with --redis-sentinel")
	wantExit(t, to, 1, "Sentinels watch "+old.addr, "import", old.url())
	wantExit(t, to, 0, "imported 1 key", "import", old.url(), "--redis-sentinel", "none")
	wantExit(t, to, 1, "--redis-sentinel-password-file", "import", old.url(), "--redis-sentinel", w.sentinels[1])
	wantExit(t, to, 1, "knows no master that goes with", "import", startSource(t).url(), "--redis-sentinel", w.sentinels[1], "--redis-sentinel-password-file", file)
	args := []string{"import", old.url(), "--redis-sentinel", w.sentinels[1], "--redis-sentinel-password-file", file}
	harness.StartMove(t, append(args, "--addr", to.Resp, "--pause-source", "1m")...).End(1, "would take a paused master for lost")

	w.servers[1].await(t, "LLEN jobs", "1")
	w.failOver()
	mustAll(t, harness.DialRedis(t, w.servers[1].addr), "RPUSH jobs new")
	wantExit(t, to, 0, "imported 1 key", append(args, "--replace")...)
	wantSameData(t, w.servers[1].addr, to.Resp)
}

func TestMoveWithoutSentinelsNoticesAPromotedReplicaAndOutlivesItsMaster(t *testing.T) {
	t.Parallel()
	to, master := startWithAPI(t, 1).Nodes[0], startSource(t)
	first, second := startReplica(t, master), startReplica(t, master)
	mustAll(t, master.Redis, "RPUSH jobs old", "MSET a 1 b 2 c 3", "WAIT 2 0")
	args := []string{"import", master.url(), "--addr", to.Resp}
	move := harness.StartMove(t, args...)
	move.Expect(moveReady)
	mustAll(t, first.Redis, "REPLICAOF NO ONE", "RPUSH jobs new")
	move.CutOver(1, "call themselves master")

	move = harness.StartMove(t, args...)
	move.Expect(moveReady)
	mustAll(t, master.Redis, "WAIT 1 0")
	if err := master.process.Kill(); err != nil {
		t.Fatal(err)
	}
	move.Expect(moveNotReady)
	mustAll(t, second.Redis, "REPLICAOF NO ONE", "RPUSH jobs newer")
	move.Expect("following its master "+second.addr, moveReady)
	move.CutOver(0, moveEqual)
	wantSameData(t, second.addr, to.Resp)
}

func TestMoveOutlivesANewPasswordAndALossOfRights(t *testing.T) {
	t.Parallel()
	to, source, file := startWithAPI(t, 1).Nodes[0], startSource(t), filepath.Join(harness.TempDir(t), "password")
	writeText(t, file, "pw")
	move := harness.StartMove(t, "import", "redis://app@"+source.addr, "--redis-password-file", file, "--addr", to.Resp)
	move.Expect(moveReady)
	mustAll(t, source.Redis, "ACL SETUSER app resetpass >renewed", "CLIENT KILL USER app", "SET a 1")
	move.Expect("WRONGPASS")
	writeText(t, file, "renewed")
	move.Expect(moveReady)
	mustAll(t, source.Redis, "ACL SETUSER app -type")
	source.Do("EVAL", "for i = 1, 1100 do redis.call('SET', i, i) end", "0")
	move.Expect(moveNotReady, "cannot be copied")
	mustAll(t, source.Redis, "ACL SETUSER app +type")
	move.Expect(moveReady)
	move.CutOver(0, "imported 1101 keys")
}

// Redis keeps a connection open when its password changes, so only the next connection notices.
func TestCutOverSucceedsAfterPasswordsHaveChangedUnderOpenConnections(t *testing.T) {
	t.Parallel()
	to, w, dir := startWithAPI(t, 1).Nodes[0], startWatched(t, 0, "watcher"), harness.TempDir(t)
	source, ours, theirs := w.servers[0], filepath.Join(dir, "redis"), filepath.Join(dir, "sentinels")
	writeText(t, ours, "pw")
	writeText(t, theirs, w.password)
	move := harness.StartMove(t, "import", "redis://app@"+source.addr, "--addr", to.Resp,
		"--redis-password-file", ours, "--redis-sentinel-password-file", theirs)
	move.Expect(moveReady)
	writeText(t, ours, "renewed")
	writeText(t, theirs, "renewed too")
	mustAll(t, source.Redis, "ACL SETUSER app resetpass >renewed", "SELECT 1", "SET a 1")
	for _, addr := range w.sentinels {
		sentinel := harness.DialRedis(t, addr)
		mustAll(t, sentinel, "AUTH "+w.password)
		sentinel.Do("ACL", "SETUSER", "default", "resetpass", ">renewed too")
	}
	move.CutOver(0, "imported 1 key")
}

func TestImportSaysThatItReadsAnotherServerThanTheNamedOne(t *testing.T) {
	t.Parallel()
	to, w := startWithAPI(t, 1).Nodes[0], startWatched(t, 0, "")
	wantExit(t, to, 0, "reading its master "+w.servers[0].addr, "import", "redis://app:pw@"+w.sentinels[0])
}

package integration

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestUnconfirmedJobsReturnAfterARestore(t *testing.T) {
	t.Parallel()
	old, live := harness.StartCluster(t, 1, "--redeliver", "queue:*").Nodes[0], harness.StartCluster(t, 1).Nodes[0]
	awaitHighestLevel(t, old)
	awaitHighestLevel(t, live)

	// A job stays unconfirmed while it does not fit into the socket of a worker that does not read.
	padding := strings.Repeat(".", 400<<10)
	await := func(n *harness.Node, db, key, want string) {
		t.Helper()
		conn := harness.DialRedis(t, n.Resp)
		talk(t, conn, "SELECT "+db, "OK")
		harness.Eventually(t, time.Minute, key+" in database "+db, func() error {
			if got := strings.ReplaceAll(fmt.Sprint(conn.Do("LRANGE", key, "0", "-1")), padding, ""); got != want {
				return fmt.Errorf("got %.80s, want %s", got, want)
			}
			return nil
		})
	}
	pop := func(db, verb, key, left string) {
		t.Helper()
		worker := harness.DialRedis(t, old.Resp)
		if err := worker.Conn.(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
			t.Fatal(err)
		}
		talk(t, worker, "SELECT "+db, "OK")
		sendLine(t, worker, verb+" "+key)
		await(old, db, key, left)
	}
	producer, jobs := harness.DialRedis(t, old.Resp), strings.ReplaceAll("a. b. c.", ".", padding)
	talk(t, producer, "RPUSH queue:busy "+jobs, "3", "RPUSH queue:retyped "+jobs, "3")
	pop("0", "RPOP", "queue:busy", "[a b]")
	pop("0", "RPOP", "queue:busy", "[a]")
	pop("0", "RPOP", "queue:retyped", "[a b]")
	talk(t, producer, "SET queue:retyped text", "OK", "SELECT 2", "OK", "RPUSH queue:empty "+jobs, "3", "EXPIRE queue:empty 3600", "1")
	pop("2", "LPOP", "queue:empty", "[b c]")
	pop("2", "LPOP", "queue:empty", "[c]")
	pop("2", "RPOP", "queue:empty", "[]")
	backup := filepath.Join(t.TempDir(), "backup")
	harness.MustCLI(t, time.Minute, "backup", backup, "--addr", old.Resp)
	old.Kill()

	conn := harness.DialRedis(t, live.Resp)
	talk(t, conn, "RPUSH queue:busy new", "1")
	o := harness.RunCLI(t, time.Minute, "restore", backup, "--all", "--merge", "--addr", live.Resp)
	talk(t, conn, "LLEN queue:busy", "4", "GET queue:retyped", "text", "SELECT 2", "OK", "PERSIST queue:empty", "1")
	await(live, "0", "queue:busy", "[new a b c]")
	await(live, "2", "queue:empty", "[a b c]")
	if o.Code != 1 || !strings.Contains(o.Stderr, "queue:retyped") {
		t.Errorf("the job that cannot return does not fail the restore: %v", o)
	}
	harness.MustCLI(t, time.Minute, "restore", backup, "--db", "2", "--key", "queue:empty", "--to-db", "3", "--addr", live.Resp)
	await(live, "3", "queue:empty", "[a b c]")

	old.RemoveData()
	harness.MustCLI(t, time.Minute, "restore", backup, old.Data, "--id", old.ID)
	old.Start()
	old.WaitReady()
	await(old, "0", "queue:busy", "[a b c]")
	await(old, "2", "queue:empty", "[a b c]")
}

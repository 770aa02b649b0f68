package integration

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestLastReleaseKeepsTheLastOfManyWritesToAKey: for the sake of watchers, a leader puts several
// records of one key into an entry, and marks the deletions of expired keys. The last release has
// written neither, and must read both: from the log, from its own files, and from a snapshot.
func TestLastReleaseKeepsTheLastOfManyWritesToAKey(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3, append([]string{"--segment-bytes", "1MiB"}, shortLog...)...)
	leader, present, absent := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	present.Program, absent.Program = harness.Release(t, "0.2"), harness.Release(t, "0.2")
	c.StartAll()
	c.WaitReady()
	lead := func() {
		if c.Leader() != leader {
			c.MustChange("transfer", leader.ID, "--addr", leader.Resp)
		}
	}
	lead()
	absent.Stop()

	const rounds, keysInRound = 40, 10
	want, random := map[string]string{}, rand.New(rand.NewPCG(1, 2))
	conn := dialPlain(t, leader)
	for round := range rounds {
		var lines []string
		for i := range 200 {
			key := fmt.Sprint("k", round*keysInRound/2+random.IntN(keysInRound))
			value := fmt.Sprint(round, "-", i, strings.Repeat("v", 500))
			switch delete(want, key); random.IntN(4) {
			case 0:
				lines = append(lines, "DEL "+key)
			case 1:
				lines = append(lines, "SET "+key+" "+value+" PX 1")
			default:
				lines, want[key] = append(lines, "SET "+key+" "+value), value
			}
		}
		conn.send(append(lines, "ECHO end")...)
		if replies := conn.readUntil("end"); strings.Contains(replies, "-") {
			t.Fatalf("a write has failed: %s", replies)
		}
	}
	// The log is cut twice, so that merges take these entries too.
	for range 2 {
		_, applied, _ := strings.Cut(fmt.Sprint(leader.Ask("SET", "filler", "v"), leader.Ask("GETREV", "filler")), "[v ")
		outrun(t, leader, strings.TrimSuffix(applied, "]"))
	}
	leader.Ask("DEL", "filler")
	leader.Stop() // otherwise it could send the entries from its memory
	leader.Start()
	leader.WaitReady()
	lead()

	check := func(n *harness.Node) {
		t.Helper()
		n.WaitReady()
		own := harness.DialRedis(t, n.Resp)
		wantReply(t, own.Do("RAFTCASK", "READMODE", "STALE", "60000"), harness.OK)
		harness.Eventually(t, time.Minute, n.ID+" has the last values", func() error {
			for key, value := range want {
				if got := own.Do("GET", key); got != value {
					return fmt.Errorf("%s is %.20v, not %.20s", key, got, value)
				}
			}
			if got := own.Do("DBSIZE"); got != int64(len(want)) {
				return fmt.Errorf("it has %v keys, not %d", got, len(want))
			}
			return nil
		})
	}
	absent.Start()
	absent.AwaitLog("adopted a snapshot")
	for _, n := range []*harness.Node{absent, present} {
		check(n)
		n.Kill()
		n.Start()
		check(n)
	}
}

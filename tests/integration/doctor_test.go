package integration

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// awaitFindings runs raftcask doctor until it exits with 1, and has findings that begin like these:
// "status check [nodes] text".
func awaitFindings(t *testing.T, args []string, want ...string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the findings", func() error {
		out := harness.RunCLI(t, time.Minute, append(args, "--output", "json")...)
		var report struct {
			Findings []struct {
				Check, Status, Text string
				Nodes               []string
			}
		}
		if err := json.Unmarshal([]byte(out.Stdout), &report); err != nil || out.Code != 1 {
			return fmt.Errorf("%s", out)
		}
		got := ""
		for _, f := range report.Findings {
			got += fmt.Sprintf("\n%s %s %v %s", f.Status, f.Check, f.Nodes, f.Text)
		}
		for _, finding := range want {
			if !strings.Contains(got, "\n"+finding) {
				return fmt.Errorf("no %q in%s", finding, got)
			}
		}
		return nil
	})
}

func TestDoctorChecksEveryNodeThroughOne(t *testing.T) {
	if testing.Short() {
		t.Skip("builds the program whose clock a test can set")
	}
	t.Parallel()
	c := newSecuredCluster(t)
	c.Nodes[1].Flags = append(c.Nodes[1].Flags, "--max-value-bytes", "1MiB")
	harness.PutOnMachine(c.Nodes[2])
	c.start()
	harness.MustCLI(t, time.Minute, c.at("set", "a", "1")...)
	awaitFindings(t, c.at("doctor"), "ok majority", "ok nodes", "ok versions", "ok clocks", "ok clients", "ok security",
		"action settings [] --max-value-bytes is 1048576 on n2; 16777216 on n1, n3",
		"action certificates [n1 n2 n3] --tls-cert expires in", "action backup [] no backup is known")

	harness.MustCLI(t, time.Minute, "cask", "backup", c.Nodes[1].Data, filepath.Join(c.Dir, "backup"))
	harness.Eventually(t, time.Minute, "all nodes know of the backup", func() error {
		if o := harness.RunCLI(t, time.Minute, c.at("cluster", "status", "--output", "json")...); strings.Count(o.Stdout, `"last_backup":`) != 3 {
			return fmt.Errorf("%v", o)
		}
		return nil
	})
	c.Nodes[2].Machine.SetClock(-time.Hour)
	awaitFindings(t, c.at("doctor"), "ok backup", "action clocks [n3] the clock is")

	c.Nodes[2].Kill()
	awaitFindings(t, c.at("doctor"), "action majority", "action nodes [n3] does not answer")
	c.Nodes[1].Kill()
	awaitFindings(t, c.at("doctor"), "action majority [] the node that answered cannot reach a leader",
		"action nodes [n2 n3] does not answer", "action certificates [n1]", "ok backup")
}

func TestDoctorNamesAClientThatIsKnownToHang(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Nodes[1]
	var hanging []*harness.Redis
	for _, version := range []string{"5.2.1", "6.1.0", "6.1.0", "6.4.0"} {
		conn := harness.DialRedis(t, n.Resp)
		conn.Do("CLIENT", "SETINFO", "LIB-NAME", "redis-py")
		conn.Do("CLIENT", "SETINFO", "LIB-VER", version)
		if version == "6.1.0" {
			hanging = append(hanging, conn)
		}
	}
	n.Ask("SET", "k", "v") // without a backup, doctor then exits with 1
	doctor := []string{"doctor", "--addr", c.Nodes[0].Resp}
	awaitFindings(t, doctor, "note clients ["+n.ID+"] redis-py 6.1.0 can hang for ever if a failover meets a SUBSCRIBE, as in Celery's delay() and get(); it has 2 connections")
	for _, conn := range hanging {
		_ = conn.Close()
	}
	awaitFindings(t, doctor, "ok clients")
}

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestPagesGoOnWhenTheLeaderDies lists keys through a follower, and kills the leader after the
// first page. Then it deletes them by their prefix.
func TestPagesGoOnWhenTheLeaderDies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	follower := c.Others(leader)[0]
	var want, got []string
	mset := []string{"MSET", "svc", "outside", "svc0", "outside", "odd/\x1b[2J", "\xff"}
	for i := range 2500 {
		want = append(want, fmt.Sprintf("svc/%04d", i))
		mset = append(mset, want[i], "of "+want[i])
	}
	if reply := follower.Ask(mset...); reply != harness.SimpleString("OK") {
		t.Fatal(reply)
	}
	for page, err := range harness.OpenSDK(t, c.Addrs()).Pages(t.Context(), "svc/", client.RangeOptions{}) {
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range page.Entries {
			if got = append(got, e.Key); string(e.Value) != "of "+e.Key || e.Revision <= 0 || e.Revision > page.Revision {
				t.Fatalf("%+v in a page of revision %d", e, page.Revision)
			}
		}
		if leader.Running() {
			leader.Kill()
		}
	}
	if !slices.Equal(got, want) {
		t.Errorf("%d keys, want %d, or other ones", len(got), len(want))
	}

	run := func(args ...string) string {
		return harness.MustCLI(t, time.Minute, append(args, "--addr", follower.Resp)...).Stdout
	}
	if got := run("list", "svc/"); got != strings.Join(want, "\n")+"\n" {
		t.Errorf("list prints %.100q", got)
	}
	for _, step := range []struct{ args, want string }{
		{"list --separator / --values", "odd/\nsvc\toutside\nsvc/\nsvc0\toutside\n"},
		{"list odd --values", `"odd/\x1b[2J"` + "\t" + `"\xff"` + "\n"},
		{"list odd --separator / --output json", `{"key":"odd/","revision":0}` + "\n"},
		{"del --prefix svc/", "2500\n"},
		{"list s", "svc\nsvc0\n"},
	} {
		if got := run(strings.Fields(step.args)...); got != step.want {
			t.Errorf("%s prints %q, want %q", step.args, got, step.want)
		}
	}
}

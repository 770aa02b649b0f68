package top

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/node"
	"github.com/raftcask/raftcask/node/nodetest"
)

func startCluster(t *testing.T, nodes int, mode string) *nodetest.Cluster {
	t.Parallel()
	return nodetest.NewCluster(t, nodes, func(i int, cfg *node.Config) {
		cfg.Settings = map[string]string{"id": fmt.Sprint("n", i), "redis-mode": mode}
	})
}

func do(t *testing.T, conn *client.Conn, line string) {
	t.Helper()
	words := strings.Fields(line)
	if _, err := conn.Do(t.Context(), words[0], words[1:]...); err != nil {
		t.Fatal(line, err)
	}
}

func dial(t *testing.T, addr, name string) *client.Conn {
	conn, err := client.Dial(t.Context(), client.Options{Addrs: []string{addr}, ClientName: name})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { hangUp(conn) })
	return conn
}

// watch returns a function that takes reports until one satisfies a condition.
func watch(t *testing.T, options client.Options) (until func(what string, holds func(*report) bool) *report) {
	options.Timeout, options.ClientName = rig.TestTimeout, ownName
	w := newWatcher(t.Context(), options, overview{})
	next, stop := iter.Pull(w.reports(t.Context(), minInterval))
	t.Cleanup(func() {
		stop()
		w.close()
	})
	return func(what string, holds func(*report) bool) (r *report) {
		t.Helper()
		rig.Eventually(t, func() error {
			r, _ = next()
			if !holds(r) {
				return fmt.Errorf("want %s:\n%s", what, strings.Join(r.layOut(80, 24), "\n"))
			}
			return nil
		})
		return r
	}
}

// rated returns a condition: so many nodes answer and have a rate, and one leads.
func rated(nodes int) func(*report) bool {
	return func(r *report) bool {
		rows := slices.DeleteFunc(slices.Clone(r.Nodes), func(n nodeRow) bool { return !n.Answers || n.PerSecond == nil })
		return len(rows) == nodes && r.Leader != ""
	}
}

// In this mode, a plain CLIENT LIST has the clients of all nodes.
func TestClientsOfAllNodesCountOnce(t *testing.T) {
	c := startCluster(t, 3, "single")
	conns := []*client.Conn{dial(t, c.Addrs()[1], "shop"), dial(t, c.Addrs()[2], "shop")}
	until := watch(t, client.Options{Addrs: c.Addrs()[:1]})
	until("all nodes", rated(3))
	until("no trace of top itself", func(r *report) bool { return len(r.Commands)+len(r.Clients) == 0 && *r.PerSecond == 0 })
	do(t, conns[0], "CONFIG SET slowlog-log-slower-than 0")
	r := until("the commands", func(r *report) bool {
		for _, conn := range conns {
			do(t, conn, "SET k\xff v")
			do(t, conn, "GET k")
			do(t, conn, "GET k")
		}
		return len(r.Commands) == 2 && r.Commands[0].Name == "get" && len(r.Clients) == 1
	})
	shop, sum := r.Clients[0], r.Commands[0].PerSecond+r.Commands[1].PerSecond
	if shop.Name != "shop" || shop.Connections != 2 || shop.PerSecond < 0.9*sum || shop.PerSecond > 1.1*sum || r.Nodes[1].MeanMicros == nil {
		t.Errorf("%+v, and the commands have %v", shop, sum)
	}
	if text, _ := json.Marshal(r.Slow); !strings.Contains(string(text), `["SET",{"base64":"a/8="},"v"]`) {
		t.Errorf("slow commands: %s", text)
	}
}

func TestItGoesOnWhenItsOnlyAddressDies(t *testing.T) {
	c := startCluster(t, 3, "sentinel")
	first := c.Leader()
	until := watch(t, client.Options{Addrs: c.Addrs()[first : first+1]})
	until("all nodes", rated(3))
	c.Kill(first)
	r := until("a new leader", rated(2))
	if dead := r.Nodes[first]; dead.Role != cluster.RoleUnreachable || dead.MemoryBytes != nil || !strings.HasPrefix(dead.Problem, "no answer for") {
		t.Errorf("%+v", dead)
	}
	c.Start(first)
	until("the restarted node", rated(3))
	c.Stop(first)
	do(t, dial(t, c.Addrs()[c.Leader()], ""), fmt.Sprint("RAFTCASK REMOVE n", first))
	until("two members", func(r *report) bool { return len(r.Nodes) == 2 && rated(2)(r) })
}

// freezer is a connection that loses what is written to it while frozen is true.
type freezer struct {
	net.Conn
	frozen *atomic.Bool
}

func (f freezer) Write(b []byte) (int, error) {
	if f.frozen.Load() {
		return len(b), nil
	}
	return f.Conn.Write(b)
}

func TestNodeBehindATunnelHasARowAndAFrozenOneIsMarked(t *testing.T) {
	c := startCluster(t, 3, "sentinel")
	var frozen atomic.Bool
	options := client.Options{Addrs: []string{"tunnel:1"}, Dialer: func(ctx context.Context, network, addr string) (net.Conn, error) {
		switch addr {
		case "tunnel:1":
			return new(net.Dialer).DialContext(ctx, network, c.Addrs()[0])
		case c.Addrs()[1]:
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return freezer{conn, &frozen}, err
		}
		return nil, errors.New("no route")
	}}
	until := watch(t, options)
	r := until("a rate of each node", func(r *report) bool { return rated(2)(r) && r.Nodes[2].PerSecond != nil })
	if far := r.Nodes[2]; far.Answers || far.Role == cluster.RoleUnreachable || far.DiskBytes == nil {
		t.Errorf("%+v", far)
	}
	frozen.Store(true)
	marked := func(r *report) bool {
		return len(r.Nodes) == 3 && r.Nodes[0].Answers && r.Nodes[1].Role == cluster.RoleUnreachable
	}
	until("the mark", marked)
	watch(t, options)("the mark on a node that was frozen at the start", marked)
}

func TestScriptGetsItsReportsWithThePartsThatItsUserMaySee(t *testing.T) {
	addr := startCluster(t, 1, "sentinel").Addrs()[0]
	conn := dial(t, addr, "")
	do(t, conn, "ACL SETUSER viewer on >a-long-password +raftcask|overview +slowlog|get")
	do(t, conn, "ACL SETUSER app on >a-long-password +@read ~*")
	top := func(login, args string) (code int, stdout, stderr string) {
		var out, errs bytes.Buffer
		code = cli.Run(t.Context(), New(), strings.Fields(args+" --interval 100ms --addr redis://"+login+addr), nil, &out, &errs)
		return code, out.String(), errs.String()
	}
	code, stdout, stderr := top("", "--count 2 --output json")
	for line := range strings.Lines(stdout) {
		var r report
		if err := json.Unmarshal([]byte(line), &r); err != nil || r.Leader != "n0" || r.Nodes[0].PerSecond == nil || r.Lacks != nil {
			t.Errorf("%v: %s", err, line)
		}
	}
	if code != cli.ExitDone || strings.Count(stdout, "\n") != 2 || stderr != "" {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
	code, stdout, stderr = top("viewer:a-long-password@", "")
	for _, want := range []string{"n0   leader", "needs the right +info", "needs the right +client|list", "SLOW COMMAND\n"} {
		if code != cli.ExitDone || strings.Count(stdout, want) != 1 || strings.Contains(stdout, "\x1b") {
			t.Errorf("exit code %d, want %q once in:\n%s%s", code, want, stdout, stderr)
		}
	}
	code, stdout, stderr = top("app:a-long-password@", "")
	if code != cli.ExitFailed || stdout != "" || !strings.Contains(stderr, "+raftcask|overview") {
		t.Errorf("exit code %d: %s%s", code, stdout, stderr)
	}
}

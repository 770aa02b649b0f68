package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestOneConfigurationServesEveryStart: three nodes with a password and TLS keep their flags from
// the first start on. Only an administrator founds the cluster, and no later init founds another.
func TestOneConfigurationServesEveryStart(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	cert, key, password := filepath.Join(c.Dir, "cert"), filepath.Join(c.Dir, "key"), filepath.Join(c.Dir, "password")
	makeCertificate(t, cert, key)
	if err := os.WriteFile(password, []byte("sesame\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Rejoin()
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--tls-cert", cert, "--tls-key", key, "--password-file", password)
	}
	at := func(n *harness.Node, args ...string) []string {
		return append(args, "--addr", n.Resp, "--tls-ca", cert, "--password-file", password)
	}
	want := func(code int, text string, args []string) {
		t.Helper()
		if o := harness.RunCLI(t, 2*time.Minute, args...); o.Code != code || !strings.Contains(o.Stdout+o.Stderr, text) {
			t.Fatalf("%v: %v, want exit code %d and %q", args, o, code, text)
		}
	}
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]

	c.StartAll()
	want(1, "NOAUTH", []string{"cluster", "init", "--addr", n1.Resp, "--tls-ca", cert})
	if id := n1.ClusterIDOnDisk(); id != "" {
		t.Fatalf("cluster %s was founded without a login", id)
	}
	other := harness.StartCLI(t, at(n2, "cluster", "init")...)
	want(0, "cluster ", at(n1, "cluster", "init"))
	if o, err := other.Finish(time.Minute); err != nil || o.Code != 0 {
		t.Fatalf("the init at the same time: %v, %v", o, err)
	}
	want(0, "", at(n3, "set", "k", "kept", "--timeout", "1m"))
	founded := n1.ClusterIDOnDisk()
	want(0, founded+" exists", at(n3, "cluster", "init"))

	for _, n := range c.Nodes {
		n.Kill()
	}
	n1.RemoveData()
	n1.Start()
	n1.AwaitLog("node is up")
	want(1, "gets no answer from", at(n1, "cluster", "init", "--nodes", "1", "--wait", "15s"))
	n2.Start() // the cluster has no leader yet
	want(0, founded+" exists", at(n2, "cluster", "init"))
	want(0, founded+" exists", at(n1, "cluster", "init"))
	n3.Start()
	want(0, "kept", at(n2, "get", "k", "--timeout", "1m"))
}

func TestInitFindsAClusterOfRelease012(t *testing.T) {
	t.Parallel()
	n := startOldCluster(t, "0.12", 7).Nodes[0]
	mustSay(t, 0, n.ClusterIDOnDisk()+" exists; nothing was changed", "cluster", "init", "--addr", n.Resp)
}

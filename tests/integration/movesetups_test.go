package integration

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestSentinelsWorkAsTheyAreSetUp(t *testing.T) {
	t.Parallel()
	n, dir := startFileTarget(t), harness.TempDir(t)
	cert, key := filepath.Join(dir, "cert"), filepath.Join(dir, "key")
	makeCertificate(t, cert, key)
	const own = "user default on nopass -@all\nuser watcher on >secret allchannels +@all\n"
	withTLS := fmt.Sprintf("port 0\ntls-port PORT\ntls-cert-file %s\ntls-key-file %s\ntls-auth-clients no\n", cert, key)
	for _, c := range []struct{ settings, args string }{
		{"port PORT\n", "redis://ADDR"},
		{"port PORT\nuser default off\nuser app on >pw allchannels +@all\n", "redis://app:pw@ADDR"},
		{"port PORT\n" + own, "redis://ADDR --redis-sentinel watcher:secret@ADDR"},
		{withTLS + own, "redis://ADDR --redis-sentinel rediss://watcher:secret@ADDR --redis-tls-ca " + cert},
	} {
		master, addr := startSource(t), harness.FreeAddr(t)
		_, port, _ := net.SplitHostPort(addr)
		mustAll(t, master.Redis, "RPUSH jobs "+port, "ACL SETUSER app +@all")
		config := strings.ReplaceAll(c.settings, "PORT", port) + fmt.Sprintf("sentinel monitor jobs %s %s 1\n", master.host, master.port)
		rig.StartRedisAt(t, addr, config, "--sentinel")
		master.await(t, "PUBSUB CHANNELS", "__sentinel__:hello")
		args := strings.Fields(strings.ReplaceAll(c.args, "ADDR", addr))
		n.run(0, "imported 1 key", append([]string{"import", "--replace"}, args...)...)
		n.run(0, "1 key", append([]string{"verify", "--exact"}, args...)...)
		mustAll(t, master.Redis, "DEL jobs")
		n.run(0, "exported 1 key", append([]string{"export"}, args...)...)
		master.await(t, "LINDEX jobs 0", port)
	}
}

func TestMoveSaysBeforeReadyThatTheTargetAppearsAsARedisCluster(t *testing.T) {
	t.Parallel()
	n, source := startFileTarget(t), startSource(t)
	n.do("CONFIG SET redis-mode cluster")
	harness.StartMove(t, "import", source.url(), "--addr", n.addr).Expect("appears as a Redis Cluster", moveReady)
	other := startFileTarget(t)
	other.run(0, "CONFIG SET redis-mode cluster", "import", "redis://"+n.addr)
	other.do("CONFIG SET redis-mode cluster")
	out := harness.MustCLI(t, time.Minute, "import", "redis://"+other.addr, "--addr", n.addr)
	if strings.Contains(out.Stderr, "redis-mode") {
		t.Errorf("from a source that appears as a cluster too: %v", out)
	}
}

func TestHugeFieldIsNamedAndStopsNoImport(t *testing.T) {
	t.Parallel()
	n, source := startFileTarget(t), rig.StartRedis(t)
	huge := strings.Repeat("x", 65<<20)
	if got := fmt.Sprint(harness.Ask(source, "HSET", "huge", "f", huge), harness.Ask(source, "SET", "small", "1"), harness.Ask(source, "SAVE")); got != "1OKOK" {
		t.Fatal(got)
	}
	path := filepath.Join(fmt.Sprint(harness.Ask(source, "CONFIG", "GET", "dir").([]any)[1]), "dump.rdb")
	for _, from := range []string{"redis://" + source, path} {
		n.do("FLUSHALL")
		n.run(1, `key "huge": it has a string of 68157440 bytes`, "import", from)
		n.run(0, "1 key", "verify", from, "--exact", "--exclude", "huge")
		n.run(0, "imported 1 key", "import", from, "--exclude", "huge")
	}
}

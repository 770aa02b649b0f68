package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const backupMetric = "raftcask_last_backup_timestamp_seconds"

// backUp returns the size of the backup, and how much of it was copied.
func backUp(t *testing.T, dir, addrs string) (size, copied int64) {
	t.Helper()
	var r struct {
		Bytes  int64
		Copied int64 `json:"copied_bytes"`
	}
	if err := json.Unmarshal([]byte(harness.MustCLI(t, time.Minute, "backup", dir, "--addr", addrs, "--output", "json").Stdout), &r); err != nil {
		t.Fatal(err)
	}
	return r.Bytes, r.Copied
}

// writeMiB writes values of 1.5 MiB, which need more than one read each, and returns the value.
func writeMiB(t *testing.T, n *harness.Node, prefix string, count int) string {
	t.Helper()
	sdk, value := harness.OpenSDK(t, []string{n.Resp}), strings.Repeat("v", 3<<19)
	for i := range count {
		if err := sdk.Set(t.Context(), fmt.Sprint(prefix, i), []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	return value
}

// startRestored runs a program, or the one under test, on a directory that is made from a backup.
func startRestored(t *testing.T, c *harness.Cluster, backup, id, program string) *harness.Node {
	t.Helper()
	n := harness.NewNode(t, c.Dir, id)
	n.Program = program
	mustSay(t, 0, "raftcask serve --id "+id+" --data "+n.Data, "restore", backup, n.Data, "--id", id)
	c.Nodes = append(c.Nodes, n)
	n.Start()
	n.WaitReady()
	return n
}

// bash runs a script in the cluster's directory. Its commands go to the first node.
func bash(t *testing.T, c *harness.Cluster, script string) harness.Result {
	t.Helper()
	return harness.RunShell(t, c.Dir, "export RAFTCASK_ADDR="+c.Nodes[0].Resp+"\n"+script)
}

func TestBackupThroughAFollowerHasEveryAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader, follower, dir := c.Leader(), c.Follower(), filepath.Join(c.Dir, "backup")
	value := writeMiB(t, leader, "big", 3)
	backUp(t, dir, leader.Resp)
	if size, copied := backUp(t, dir, follower.Resp); copied != size {
		t.Errorf("through another node: copied %d of %d bytes", copied, size)
	}
	follower.Pause()
	c.MustWrite("k", 50, leader)
	follower.Resume()
	if size, copied := backUp(t, dir, leader.Resp+","+follower.Resp); copied == 0 || copied > size/10 {
		t.Errorf("through the same node: copied %d of %d bytes", copied, size)
	}
	follower.Kill()
	follower.Start()
	follower.WaitReady()
	if at, _ := follower.Metric(backupMetric); at == 0 {
		t.Error("the node has forgotten its last backup")
	}
	if status := harness.MustCLI(t, time.Minute, "cluster", "status", "--addr", follower.Resp, "--output", "json"); strings.Count(status.Stdout, `"last_backup": "2`) != 3 {
		t.Errorf("all nodes must know of a backup: %v", status)
	}
	restored := startRestored(t, c, dir, "r1", "")
	c.MustHave("k", 50, restored)
	if restored.Ask("GET", "big2") != value {
		t.Error("a long value has changed")
	}
	mustSay(t, 1, "backup of another cluster", "backup", dir, "--addr", restored.Resp)
}

func TestBackupNeedsTheRightsOfAnAdministrator(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	file := func(name string) string { return filepath.Join(c.Dir, name) }
	makeCertificate(t, file("cert"), file("key"))
	const password = "a-password-for-this-test"
	if err := os.WriteFile(file("password"), []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	n, plain := c.Nodes[0], harness.FreeAddr(t)
	n.Flags = append(n.Flags, "--tls-cert", file("cert"), "--tls-key", file("key"), "--plain-addr", plain, "--password-file", file("password"))
	n.Start()
	backup := []string{"backup", file("backup"), "--addr", n.Resp, "--tls-ca", file("cert"), "--password-file", file("password")}
	harness.Eventually(t, time.Minute, "the node makes a backup", func() error {
		if o := harness.RunCLI(t, time.Minute, backup...); o.Code != 0 {
			return fmt.Errorf("%v", o)
		}
		return nil
	})
	n.AwaitLog("audit", "RAFTCASK BACKUP")
	mustSay(t, 1, "--tls", backup[:4]...)
	mustSay(t, 1, "--password-file", backup[:6]...)
	r := harness.DialRedis(t, plain)
	r.Do("AUTH", password)
	r.Do("ACL", "SETUSER", "app", "on", ">"+password, "~*", "+@all", "-@administration")
	r.Do("ACL", "SETUSER", "tenant", "on", ">"+password, "~mine:*", "+raftcask")
	for _, user := range []string{"app", "tenant"} {
		mustSay(t, 1, "NOPERM", append(backup, "--user", user)...)
	}
}

// stallAfter passes one connection on to a node. After some bytes of replies it closes stalled, and
// passes nothing more until release is called.
func stallAfter(t *testing.T, n *harness.Node, bytes int64) (addr string, stalled chan struct{}, release func()) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	node, err := net.Dial("tcp", n.Resp)
	if err != nil {
		t.Fatal(err)
	}
	stalled, released := make(chan struct{}), make(chan struct{})
	go func() {
		defer func() { _ = node.Close() }()
		client, err := listener.Accept()
		if err != nil {
			return
		}
		defer func() { _ = client.Close() }()
		go func() { _, _ = io.Copy(node, client) }()
		_, _ = io.CopyN(client, node, bytes)
		close(stalled)
		<-released
		_, _ = io.Copy(client, node)
	}()
	return listener.Addr().String(), stalled, func() { close(released) }
}

// TestBackupYieldsToWritersUnlessToldNotTo writes while each backup is held up halfway.
func TestBackupYieldsToWritersUnlessToldNotTo(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n := c.Nodes[0]
	writeMiB(t, n, "big", 6)
	for _, fullSpeed := range []bool{false, true} {
		addr, stalled, release := stallAfter(t, n, 1<<20)
		client := harness.StartCLI(t, "backup", t.TempDir(), "--addr", addr, fmt.Sprint("--full-speed=", fullSpeed))
		<-stalled
		c.MustWrite("k", 1, n)
		release()
		if o, err := client.Finish(time.Minute); err != nil || o.Code != 0 || strings.Contains(o.Stderr, "yielded to writers") == fullSpeed {
			t.Errorf("--full-speed=%v: %v, %v", fullSpeed, o, err)
		}
	}
}

func TestInterruptedBackupLeavesTheLastOneWhole(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "backup")
	c.MustWrite("k", 20, n)
	backUp(t, dir, n.Resp)
	writeMiB(t, n, "big", 8)
	for _, victim := range []string{"client", "node"} {
		addr, stalled, release := stallAfter(t, n, 3<<20)
		client := harness.StartCLI(t, "backup", dir, "--addr", addr)
		<-stalled
		if victim == "client" {
			if err := client.Kill(); err != nil {
				t.Fatal(err)
			}
			release()
			n.AwaitLog("a backup was aborted")
		} else {
			n.Kill()
			release()
			if o, err := client.Finish(time.Minute); err != nil || o.Code != 1 {
				t.Errorf("the node was killed: %v, %v", o, err)
			}
			n.Start()
			n.WaitReady()
		}
		mustSay(t, 0, "holds 20 keys", "restore", dir, filepath.Join(c.Dir, victim))
	}
	backUp(t, dir, n.Resp)
	mustSay(t, 0, "holds 28 keys", "restore", dir, filepath.Join(c.Dir, "all"))
}

func TestBackupAndRestoreReportNoFalseSuccess(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	writeMiB(t, c.Nodes[0], "big", 2)
	check := func(script string, code int, want string) {
		t.Helper()
		if o := bash(t, c, script); o.Code != code || !strings.Contains(o.Stdout+o.Stderr, want) {
			t.Errorf("%s: %v; want exit code %d and %q", script, o, code, want)
		}
	}
	check("raftcask backup gs://bucket/x", 2, "not a URL")
	check("raftcask backup x.tar.gz", 2, "ends with .tar")
	check("raftcask backup x.tar.age", 2, "ends with .age if it has --encrypt-to")
	check("raftcask backup x.tar --keep 1d", 2, "one moment")
	check("raftcask backup dir --keep 0s", 2, "--keep")
	check("raftcask backup list", 2, "raftcask inspect")
	check("raftcask backup - | true", 1, "broken pipe")
	check("touch file; raftcask backup - 1< file", 1, "incomplete")
	check("raftcask backup - > /dev/null", 0, "does not count")
	if at, found := c.Nodes[0].Metric(backupMetric); at != 0 || !found {
		t.Errorf("the last backup is at %v, and there was none", at)
	}
	check("raftcask backup - > a.tar; mkdir unpacked; tar -xf a.tar -C unpacked; raftcask restore unpacked whole", 0, "holds 2 keys")
	check("cp a.tar before; raftcask backup a.tar", 1, "a.tar exists")
	check("raftcask backup - >> a.tar", 1, "not empty")
	check("raftcask backup before", 2, "is a file")
	check("cmp a.tar before && raftcask backup b.tar && test ! -e *.part && raftcask restore b.tar from-file", 0, "holds 2 keys")
	check("head -c 2000000 a.tar | raftcask restore - new/data", 1, "truncated")
	check("tr v w < a.tar | raftcask restore - new/data", 1, "corrupt")
	check("gzip -k a.tar; raftcask restore a.tar.gz unzipped", 0, "holds 2 keys")
	check("head -c -4 a.tar.gz | raftcask restore - new/data", 1, "nothing was restored")
	check("test ! -e new", 0, "")
}

// TestCommandsOfTheBackupPage runs them in order, and those of its reference, against a cluster with
// TLS and a password. The login comes only from the page. A function stands in for kubectl. The
// section that flushes the cluster has a test of its own.
func TestCommandsOfTheBackupPage(t *testing.T) {
	if testing.Short() {
		t.Skip("makes and restores several backups")
	}
	t.Parallel()
	c := newSecuredCluster(t)
	c.start()
	harness.MustCLI(t, time.Minute, c.at("set", "user:1", "hello from the backup")...)
	survivor := c.Nodes[2]
	harness.MustCLI(t, time.Minute, "get", "user:1", "--addr", survivor.Resp, "--tls-ca", c.ca, "--password-file", c.passwordFile)
	survivor.Stop()
	commands := strings.Replace(harness.PageCommands(t, "backup.md"), harness.PageCommands(t, "backup.md#Point-in-time recovery"), "", 1)
	first, rest, _ := strings.Cut(commands, "\n")
	script := strings.Join([]string{
		"mv " + survivor.Data + " survivor; cp " + c.ca + " ca.crt; cp " + c.passwordFile + " password",
		`kubectl() { [ "$4" = /raftcask ] && raftcask "${@:5}"; }`,
		first,
		"cat > .raftcask <<END\n" + onPage(t, "backup.md", "(RAFTCASK_ADDR=[^`]+)") + "END",
		rest,
		harness.PageCommands(t, "reference/recovery.md"),
		"cp -a backups/prod prod",
		onPage(t, "backup.md", `(raftcask restore \S+ /var/lib/raftcask .*)`),
		"cat backup.log",
	}, "\n")
	places := []string{"10.0.0.1,10.0.0.2,10.0.0.3", c.AddrList(), "/usr/bin/", "", "/var/lib/raftcask", "restored"}
	for _, port := range []string{"7400", "8400", "9400", "10400"} {
		places = append(places, "127.0.0.1:"+port, harness.FreeAddr(t))
	}
	o := harness.RunShell(t, harness.TempDir(t), strings.NewReplacer(places...).Replace(script))
	if o.Code != 0 || strings.Count(o.Stdout, "holds 1 key") != 4 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "hello from the backup", "restored holds 1 key", "backed up cluster")
}

// TestBackupGoesOnThroughTheNextNode: the first node is killed during the backup, or has a damaged
// file.
func TestBackupGoesOnThroughTheNextNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader, follower := c.Leader(), c.Follower()
	writeMiB(t, leader, "big", 3)
	backUp(t, filepath.Join(c.Dir, "caught-up"), follower.Resp)
	wantNextNode := func(o harness.Result) {
		t.Helper()
		if o.Code != 0 || !strings.Contains(o.Stderr, "the next address is tried") || !strings.Contains(o.Stdout, "from node "+leader.ID) {
			t.Errorf("%v", o)
		}
	}

	killed := c.Others(leader, follower)[0]
	addr, stalled, release := stallAfter(t, killed, 1<<19)
	run := harness.StartCLI(t, "backup", filepath.Join(c.Dir, "killed"), "--addr", addr+","+leader.Resp)
	<-stalled
	killed.Kill()
	release()
	o, err := run.Finish(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	wantNextNode(o)
	killed.Start()
	killed.WaitReady()

	// The damage comes last, because the node then closes its ports to heal.
	segments, _ := filepath.Glob(filepath.Join(follower.Data, "groups", "*", "cask", "*.seg"))
	damaged := false
	for _, name := range segments {
		if f, err := os.OpenFile(name, os.O_RDWR, 0); err == nil {
			b := []byte{0}
			if _, _ = f.ReadAt(b, 1<<20); b[0] == 'v' {
				_, err = f.WriteAt([]byte("x"), 1<<20)
				damaged = err == nil
			}
			_ = f.Close()
		}
	}
	if !damaged {
		t.Fatalf("no value in %v", segments)
	}
	wantNextNode(harness.RunCLI(t, time.Minute, "backup", filepath.Join(c.Dir, "damaged"), "--addr", follower.Resp+","+leader.Resp))
}

package program

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// rentedServer has a public address, a bridge for containers, and Debian's hosts file. Its network
// leads nowhere.
type rentedServer struct {
	t   *testing.T
	pid string
}

func rentServer(t *testing.T) rentedServer {
	t.Helper()
	if out, err := exec.Command("unshare", "-rnm", "ip", "link", "add", "br0", "type", "bridge").CombinedOutput(); err != nil {
		t.Skipf("needs unshare and ip: %v: %s", err, out)
	}
	holder := startCommand(t, "ready", exec.Command("unshare", "-rnm", "sh", "-ec", `mount --bind "$0" /etc/hosts
		ip link add apps type bridge; ip link add eth0 type veth peer name eth1
		for link in lo apps eth0 eth1; do ip link set $link up; done
		ip addr add 172.17.0.1/16 dev apps; ip addr add 203.0.113.1/24 dev eth0
		echo ready; exec sleep 600`, fileWith(t, "127.0.1.1 db1\n203.0.113.1 db1\n203.0.113.2 db2\n")))
	holder.stdout.wait(t)
	return rentedServer{t, fmt.Sprint(holder.child.PID())}
}

func (s rentedServer) command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", slices.Concat([]string{"-t", s.pid, "-U", "-n", "-m", "--preserve-credentials"}, args)...)
}

func (s rentedServer) serve(line []string) *process {
	p := startCommand(s.t, "node is up", s.command(slices.Concat([]string{program}, line, []string{"--insecure", "--log-level=info", "--segment-bytes=1MiB"})...))
	p.stderr.wait(s.t)
	return p
}

// says repeats a command of the program until its output has the text.
func (s rentedServer) says(want string, args ...string) {
	s.t.Helper()
	rig.Eventually(s.t, func() error {
		out, err := s.command(append([]string{program}, args...)...).CombinedOutput()
		if got := fmt.Sprint(string(out), err); !strings.Contains(got, want) {
			return fmt.Errorf("%v: want %q in %s", args, want, got)
		}
		return nil
	})
}

func TestNodeAdvertisesNoBridgeAndKeepsItsAddress(t *testing.T) {
	t.Parallel()
	server, dir := rentServer(t), t.TempDir()
	line := serveLine(dir, "--peer-addr=:9379", "--gossip-addr=:10379", "--resp-addr=127.0.0.1,203.0.113.1", "--insecure", "--log-level=info")
	first := server.serve(line)
	second := server.serve(serveLine(t.TempDir(), "--peer-addr=:0", "--gossip-addr=:0", "--peer-advertise=db1", "--join=203.0.113.1"))
	for want, node := range map[string]*process{"peer=203.0.113.1:": first, "resp=203.0.113.1:": first, "gossip=203.0.113.1:": second} {
		if !strings.Contains(node.stderr.text(), want) {
			t.Fatalf("the log lacks %s", want)
		}
	}
	if err := server.command("ip", "addr", "add", "10.0.0.1/24", "dev", "eth1").Run(); err != nil {
		t.Fatal(err)
	}
	server.says(`host=203.0.113.1 reason="other nodes have reached`, append(line, "--check")...)
	if err := os.WriteFile(filepath.Join(dir, "address.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	server.says(`host=203.0.113.1 reason="the route to the other members`, append(line, "--check")...)
}

func TestNodeWithDebiansHostsFileNamesTheSetting(t *testing.T) {
	t.Parallel()
	const cause = "--peer-addr db1 (127.0.1.1 here"
	server := rentServer(t)
	line := serveLine(t.TempDir(), "--peer-addr=db1", "--gossip-addr=db1", "--resp-addr=127.0.0.1", "--join=db1", "--insecure")
	server.says("the settings are valid", append(line, "--check")...)
	line = append(line, "--join=db2")
	server.says("on your network.\nexit status 2", append(line, "--check")...)
	if node := server.serve(line); !strings.Contains(node.stderr.text(), cause) {
		t.Error("the log does not name the cause")
	}
	server.says(cause, "cluster", "init", "--wait=300ms")
	server.says(cause, "doctor", "--output=json")
}

func TestInitTakesDebiansLoopbackForNoMissingNode(t *testing.T) {
	t.Parallel()
	server := rentServer(t)
	server.serve(serveLine(t.TempDir(), "--peer-addr=:9379", "--gossip-addr=:10379", "--resp-addr=127.0.0.1", "--join=db1"))
	server.serve(serveLine(t.TempDir(), "--peer-addr=:0", "--gossip-addr=:0", "--join=db1"))
	server.says("created cluster", "cluster", "init")
}

package program

import (
	"os/exec"
	"strings"
	"testing"
)

// checkInNamespaces runs "serve --check" after a script, in namespaces of its own for mounts and
// the network, and returns what it says.
func checkInNamespaces(t *testing.T, script string, flags ...string) string {
	t.Helper()
	dir := t.TempDir()
	run := func(command ...string) ([]byte, error) {
		cmd := exec.Command("unshare", append([]string{"-rmn", "sh", "-ec", script + `; exec "$@"`, "sh"}, command...)...)
		cmd.Dir = dir
		return cmd.CombinedOutput()
	}
	if out, err := run("true"); err != nil {
		t.Skipf("this system does not allow the set-up: %v: %s", err, out)
	}
	out, _ := run(append([]string{program, "serve", "--check", "--insecure", "--data=data"}, flags...)...) // the caller checks the text
	return string(out)
}

func TestDataInAnOverlayOverMemoryGetsAWarning(t *testing.T) {
	said := checkInNamespaces(t, `mkdir -p base "in memory" data; mount -t tmpfs -o size=77m none "in memory"; cd "in memory"; mkdir upper work
mount -t overlay -o lowerdir=../base,upperdir=upper,workdir=work none ../data; cd ..`)
	if !strings.Contains(said, "is on an overlay over tmpfs") {
		t.Error(said)
	}
}

func TestNodeAdvertisesNoAddressThatEndsOrThatOthersHave(t *testing.T) {
	const network = `ip link add eth0 type veth peer name other; ip link set lo up; ip link set other up; ip link set eth0 up
echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad; echo 2 >/proc/sys/net/ipv6/conf/eth0/use_tempaddr
ip addr add 2001:db8::1/64 dev eth0 nodad mngtmpaddr; ip -6 addr show temporary | grep -q inet6
ip addr add 10.0.0.100/32 dev lo`
	for _, flags := range [][]string{nil, {"--join=[2001:db8::2]"}, {"--join=10.0.0.100"}} {
		if said := checkInNamespaces(t, network, append(flags, "--peer-addr=:9379", "--gossip-addr=:10379")...); !strings.Contains(said, "host=2001:db8::1 ") {
			t.Errorf("%v: %s", flags, said)
		}
	}
}

package systemd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	waitTimeout = 3 * time.Minute
	checkout    = "../../.."
	settings    = "/etc/raftcask/raftcask.yaml"
)

const boot = `for g in /sys/fs/cgroup/*/; do [ -e /sys/fs/cgroup/cgroup.procs ] || mount -o remount,bind,rw $g; done
mount -o remount,bind,rw /sys/fs/cgroup
mkdir -p /var/usr /var/work /var/tmp /var/log /var/lib/dpkg
mount -t overlay -o lowerdir=/usr,upperdir=/var/usr,workdir=/var/work overlay /usr
rm -rf /usr/lib/systemd/system/*.wants /usr/local/bin/raftcask
find /usr/lib/systemd/system-generators -mindepth 1 ! -name systemd-fstab-generator -delete
ip address replace 10.0.0.254/24 dev lo
mount --make-rshared /
exec /usr/lib/systemd/systemd --unit=basic.target`

const makeImage = `mkdir -p -m 755 $1/image; cd $1/image; mkdir -p etc root usr; for d in bin sbin lib lib64; do ln -s usr/$d $d; done
echo root:x:0:0::/root:/bin/sh > etc/passwd; echo root:x:0: > etc/group; printf %032x 1 > etc/machine-id
printf 'passwd: files systemd\ngroup: files systemd\n' > etc/nsswitch.conf
tar -c . | docker import - $2`

// The packages are built by their own release's script. The folder packages is /packages on each
// machine.
const makePackages = `cd ` + checkout + `
tests/releases/unpack 0.7 $1/0.7
deploy/package/build v0.999.0 $1/packages "$RAFTCASK_NFPM" linux/$(go env GOARCH)
(cd $1/0.7 && deploy/package/build v0.7.0 $1/0.7/out "$RAFTCASK_NFPM" linux/$(go env GOARCH))
mv $1/packages/*.deb $1/packages/new.deb; mv $1/0.7/out/*.deb $1/packages/0.7.deb
mkdir -p $1/packages/clone/bin; cp -R deploy $1/packages/clone; tar -xzf $1/packages/*.tar.gz -C $1/packages/clone/bin --strip-components 1`

var (
	work     string // has the packages
	image    = fmt.Sprintf("raftcask-systemd-%d", os.Getpid())
	machines atomic.Int64
	prepare  = sync.OnceValue(func() error {
		out, err := exec.Command("bash", "-euc", "("+makeImage+")\n"+makePackages, "bash", work, image).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
)

func TestMain(m *testing.M) {
	if os.Getenv("RAFTCASK_NFPM") == "" {
		os.Exit(m.Run()) // each test skips itself
	}
	var err error
	if work, err = os.MkdirTemp("", "raftcask-systemd-"); err != nil {
		panic(err)
	}
	code := m.Run()
	_ = exec.Command("docker", "rmi", image).Run() // there may be none
	_ = os.RemoveAll(work)
	os.Exit(code)
}

type machine struct {
	t    *testing.T
	name string
	env  []string
}

// bootMachines boots n machines. They share the directory /shared.
func bootMachines(t *testing.T, n int) []*machine {
	if work == "" {
		t.Skip("make test-systemd runs it")
	}
	t.Parallel()
	if err := prepare(); err != nil {
		t.Fatal(err)
	}
	var all []*machine
	network, shared := "none", t.TempDir()
	for range n {
		m := &machine{t: t, name: fmt.Sprintf("%s-%d", image, machines.Add(1))}
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("%s:\n%s", m.name, m.run("journalctl -n 40 -o cat").Stdout)
			}
			_ = exec.Command("docker", "rm", "-fv", m.name).Run() // it may not have started
		})
		out, err := exec.Command("docker", "run", "-d", "--name", m.name, "--network", network, "--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN",
			"--cgroupns", "private", "-e", "container=docker", "-e", "PATH=/usr/local/bin:/usr/bin:/usr/sbin", "-w", "/root", "--tmpfs", "/run", "--tmpfs", "/tmp",
			"-v", "/var", "-v", "/usr:/usr:ro", "-v", work+"/packages:/packages:ro", "-v", shared+":/shared", image, "sh", "-ec", boot).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		all = append(all, m)
		network = "container:" + all[0].name
	}
	for _, m := range all {
		m.await("systemctl start systemd-journald")
	}
	return all
}

// run runs commands as root, until one fails. Stdout has all their output.
func (m *machine) run(script string) harness.Result {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	script = strings.Join(append(m.env[:len(m.env):len(m.env)], script), "\n")
	out, err := exec.CommandContext(ctx, "docker", "exec", m.name, "bash", "-eo", "pipefail", "-c", script).CombinedOutput()
	if ctx.Err() != nil {
		m.t.Fatalf("%s: %s: no success within %v: %s", m.name, script, waitTimeout, out[max(len(out)-1000, 0):])
	}
	result := harness.Result{Stdout: strings.TrimSpace(string(out))}
	if exit := new(exec.ExitError); errors.As(err, &exit) {
		result.Code = exit.ExitCode()
	} else if err != nil {
		m.t.Fatal(err)
	}
	return result
}

func (m *machine) must(script string) string {
	m.t.Helper()
	result := m.run(script)
	if result.Code != 0 {
		m.t.Fatalf("%s: %s: %v", m.name, script, result)
	}
	return result.Stdout
}

func (m *machine) prints(script, want string) {
	m.t.Helper()
	if got := m.must(script); got != want {
		m.t.Fatalf("%s: %s: got %q, want %q", m.name, script, got, want)
	}
}

func (m *machine) await(script string) {
	m.t.Helper()
	m.must("until (\n" + script + "\n); do sleep 0.3; done")
}

// refuses checks that the check and a restart both fail, and say why.
func (m *machine) refuses(why string) {
	m.t.Helper()
	if check := m.run(block(m.t, "configuration.md", "--check")); check.Code != 2 || !strings.Contains(check.Stdout, why) {
		m.t.Fatalf("the check does not say %q: %v", why, check)
	}
	m.restartFails(why)
}

func (m *machine) restartFails(why string) {
	m.t.Helper()
	if m.run("systemctl restart raftcask").Code == 0 {
		m.t.Fatalf("the restart succeeds, although: %s", why)
	}
	m.await("journalctl -u raftcask -p err | grep -F '" + why + "'")
	m.must("systemctl stop raftcask")
}

// set replaces or adds the lines of these settings.
func (m *machine) set(lines string) {
	m.t.Helper()
	var script strings.Builder
	for line := range strings.SplitSeq(strings.TrimSpace(lines), "\n") {
		key, _, _ := strings.Cut(line, ":")
		fmt.Fprintf(&script, "sed -i '/^%s:/d' %s; echo '%s' >> %[2]s\n", key, settings, line)
	}
	m.must(script.String())
}

var fenced = regexp.MustCompile("(?ms)^( *)```\\w*\n(.*?)^ *```$")

// block returns the first block of a page that contains a text.
func block(t *testing.T, page, text string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(checkout, "docs", page))
	if err != nil {
		t.Fatal(err)
	}
	for _, found := range fenced.FindAllStringSubmatch(string(content), -1) {
		if strings.Contains(found[2], text) {
			return strings.ReplaceAll("\n"+found[2], "\n"+found[1], "\n")[1:]
		}
	}
	t.Fatalf("%s has no block with %q", page, text)
	return ""
}

func (m *machine) copyIn(from, to string) {
	m.t.Helper()
	if out, err := exec.Command("docker", "cp", from, m.name+":"+to).CombinedOutput(); err != nil {
		m.t.Fatalf("%v: %s", err, out)
	}
}

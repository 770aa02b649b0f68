package kubelets

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

const (
	release012 = "0.12"
	chart      = "../../../deploy/helm/raftcask"
	chart012   = "../../../bin/kubelets/0.12/deploy/helm/raftcask"
	// waitTimeout limits each command and each wait.
	waitTimeout = 5 * time.Minute
)

// TestMain builds all programs, and then runs this one again in a new network namespace. There, RUN
// names the folder of the run, and NAME its images and containers.
func TestMain(m *testing.M) {
	if os.Getenv("RAFTCASK_KUBELETS_INSIDE") != "" {
		m.Run()
		return
	}
	if err := runInside(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runInside() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	show := func(name string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, name, args...)
		cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
		return cmd
	}
	work, err := filepath.Abs("../../../bin/kubelets")
	if err != nil {
		return err
	}
	if err := show("testdata/build", work, release012).Run(); err != nil {
		return fmt.Errorf("build: %w", err)
	}
	if _, err := rig.S3Program(); err != nil {
		return err
	}
	run, err := os.MkdirTemp(work, "run-")
	if err != nil {
		return err
	}
	name := "raftcask-kubelets-" + filepath.Base(run)
	defer func() {
		// Docker fails for what a broken start has not made.
		_ = exec.Command("docker", "rm", "--force", name+"-k0", name+"-k1", name+"-k2", name+"-k3").Run()
		_ = exec.Command("docker", "rmi", name).Run()
		err = errors.Join(err, os.RemoveAll(run))
	}()
	inside := show(os.Args[0], os.Args[1:]...)
	inside.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	inside.Env = append(os.Environ(), "RAFTCASK_KUBELETS_INSIDE=1", "WORK="+work, "RUN="+run, "NAME="+name,
		"PATH="+work+"/bin:"+os.Getenv("PATH"), "KUBECONFIG="+run+"/share/kubeconfig", "KUBECACHEDIR="+run+"/cache", "HELM_CACHE_HOME="+run+"/cache")
	return inside.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// try runs a command line of the shell, and returns its output. An error has its messages.
func try(line string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*waitTimeout)
	defer cancel()
	var messages strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-ec", line)
	cmd.Stderr, cmd.WaitDelay = &messages, time.Second
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", line, err, out, &messages)
	}
	return strings.TrimSpace(string(out)), err
}

func sh(t *testing.T, format string, args ...any) string {
	t.Helper()
	out, err := try(fmt.Sprintf(format, args...))
	must(t, err)
	return out
}

// eventually checks only once a second, because each check starts a program.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	pace := time.NewTicker(time.Second)
	defer pace.Stop()
	must(t, rig.Until(t.Context(), waitTimeout, func() error {
		err := check()
		if err != nil {
			<-pace.C
		}
		return err
	}))
}

// awaitOutput waits until the output of a command line contains a text.
func awaitOutput(t *testing.T, line, want string) {
	t.Helper()
	eventually(t, func() error {
		out, err := try(line)
		if err == nil && !strings.Contains(out, want) {
			err = fmt.Errorf("%s: %q is not in: %s", line, want, out)
		}
		return err
	})
}

// wantRefusal runs a command line that must fail, and say why.
func wantRefusal(t *testing.T, line, want string) {
	t.Helper()
	if _, err := try(line); err == nil || !strings.Contains(strings.TrimPrefix(err.Error(), line), want) {
		t.Fatalf("%s is not refused with %q: %v", line, want, err)
	}
}

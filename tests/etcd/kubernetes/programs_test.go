package kubernetes

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// quickly leaves Kubernetes unoptimized. The Makefile has the same flag, so that the test and the
// programs share their packages.
const quickly = "-gcflags=k8s.io/...=-N -l -dwarf=false"

// program returns the path of one of the tools in go.mod. Go builds it once, and keeps it.
func program(t *testing.T, name string) string {
	if given := os.Getenv("RAFTCASK_APISERVER"); given != "" && name == "kube-apiserver" {
		return given
	}
	source := "k8s.io/kubernetes/cmd/" + name
	if name == "helm" {
		source = "helm.sh/helm/v4/cmd/helm"
	}
	path, err := filepath.Abs(filepath.Join("../../../bin", name))
	check(t, err)
	version, err := exec.Command("go", "list", "-m", "-f", "{{.Version}}", "k8s.io/kubernetes").Output()
	check(t, err)
	link := "-ldflags=-s -w -X k8s.io/component-base/version.gitVersion=" + strings.TrimSpace(string(version)) // the chart asks for it
	if out, err := exec.Command("go", "build", quickly, link, "-o", path, source).CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", name, err, out)
	}
	return path
}

// start runs a server until the test ends.
func start(t *testing.T, name string, args ...string) *rig.Process {
	process, err := rig.StartLogged(exec.Command(program(t, name), args...), filepath.Join(t.TempDir(), "log"))
	check(t, err)
	t.Cleanup(func() {
		_ = process.Kill()
		harness.CheckLogText(t, name, process.Output())
	})
	return process
}

// helm runs Helm in the namespace "raftcask". A warning of the API server fails the test too.
func helm(t *testing.T, api *apiServer, args ...string) {
	t.Helper()
	cmd, home := exec.CommandContext(t.Context(), program(t, "helm"), append(args, "-n", "raftcask")...), t.TempDir()
	cmd.Env = []string{"HOME=" + home, "KUBECONFIG=" + api.kubeconfig}
	if out, err := cmd.CombinedOutput(); err != nil || strings.Contains(string(out), "Warning") {
		t.Fatalf("helm %s: %v\n%s", args[0], err, out)
	}
}

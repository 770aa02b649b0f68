package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// lastRelease is the commit of the latest release.
const lastRelease = "ff2c0e66"

// LastRelease returns the path of the latest release's program, for Node.Program. The first test
// that needs it builds it from the repository's history.
func LastRelease(t testing.TB) string {
	t.Helper()
	if testing.Short() {
		t.Skip("needs git, the repository's history, and time to build a release")
	}
	path, err := lastReleaseBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

var lastReleaseBinary = sync.OnceValues(func() (string, error) {
	source, path := filepath.Join(root, "bin", "source"), filepath.Join(root, "bin", "raftcask-"+lastRelease)
	if err := os.MkdirAll(source, 0o755); err != nil {
		return "", err
	}
	// -trimpath lets later runs use Go's cache, although the directory has another name each time.
	const script = `git -C "$(git rev-parse --show-toplevel)" archive "$1" | tar -x -C "$2" && cd "$2" &&
		go build -buildvcs=false -trimpath -ldflags "-X main.version=$1" -o "$3" ./cmd/node`
	if out, err := exec.Command("sh", "-c", script, "sh", lastRelease, source, path).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build release %s, which needs a clone with the whole history: %w\n%s", lastRelease, err, out)
	}
	return path, nil
})

// Package software runs programs and libraries that were written for Redis or Consul against a
// cluster, and lists them in docs/reference/software.md.
package software

import (
	"cmp"
	"context"
	_ "embed"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

var write = flag.Bool("write", false, "write the table in docs/reference/software.md; everything must be installed")

// software is one row of the table in docs/reference/software.md.
type software struct {
	name  string // for a Go library, the path of its module
	does  string // what the test does with it
	needs string // the settings of the cluster that it needs, if any

	use func(ctx context.Context, addrs []string) error // uses a Go library; nil for a program

	// program is a command line. The test adds the addresses of the nodes, and the program prints
	// the version of the library that it uses. probe is a command that fails if Debian's packages
	// are not installed.
	program, probe []string
	packages       string

	// killsLeader: instead of the addresses, the software gets what followerAndLeader returns.
	killsLeader bool
}

// TestSoftware uses all programs and libraries on the same cluster.
func TestSoftware(t *testing.T) {
	addrs := startCluster(t)
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(old), tableBegin)
	table, after, found := strings.Cut(rest, tableEnd)
	if !found {
		t.Fatalf("%s has no place for the table", page)
	}
	text := before + tableBegin + tableHead
	for _, s := range slices.Concat(libraries, programs, listeners, forConsul) {
		version := versionIn(table, s.name)
		t.Run(s.name, func(t *testing.T) {
			used := s.test(t, addrs)
			if *write || s.use != nil { // a new version in Debian must not make the page outdated
				version = used
			}
		})
		text += fmt.Sprintf("| %s | %s | %s | %s |\n", s.name, version, s.does, cmp.Or(s.needs, "none"))
	}
	text += tableEnd + after
	switch {
	case t.Failed():
	case *write:
		if err := os.WriteFile(page, []byte(text), 0o644); err != nil {
			t.Error(err)
		}
	case text != string(old):
		t.Errorf("docs/reference/software.md is out of date. In tests/software, run: go test -write")
	}
}

// testTimeout is how long a test waits for a program.
const testTimeout = time.Minute

// test runs the software, and returns its version.
func (s *software) test(t *testing.T, addrs []string) string {
	t.Helper()
	if s.use == nil {
		if out, err := commandIn(t.Context(), debian13, s.probe...).CombinedOutput(); err != nil {
			t.Fatalf("make deps has not installed %s: %v\n%s", s.packages, err, out)
		}
	}
	for _, addr := range addrs {
		awaitNode(t, addr)
	}
	version, err := s.run(t.Context(), addrs)
	if err != nil {
		t.Fatal(err)
	}
	return version
}

// awaitNode waits until a node serves, with the feature level of a new cluster. The software before
// may have killed it.
func awaitNode(t *testing.T, addr string) {
	t.Helper()
	client := goredis.NewClient(&goredis.Options{Addr: addr})
	defer func() { _ = client.Close() }()
	for deadline := time.Now().Add(testTimeout); ; time.Sleep(50 * time.Millisecond) {
		err := client.HTTL(t.Context(), "none", "field").Err()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s does not serve: %v", addr, err)
		}
	}
}

// run runs the software on an empty cluster.
func (s *software) run(ctx context.Context, addrs []string) (version string, err error) {
	client := goredis.NewClient(&goredis.Options{Addr: addrs[0]})
	defer func() { _ = client.Close() }()
	if err := client.FlushAll(ctx).Err(); err != nil {
		return "", err
	}
	if s.killsLeader {
		if addrs, err = followerAndLeader(ctx, addrs); err != nil {
			return "", err
		}
	}
	if s.use != nil {
		return moduleVersion(s.name), s.use(ctx, addrs)
	}
	cmd := commandIn(ctx, debian13, slices.Concat(s.program, addrs)...)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%w\n%s%s", err, out, stderr.String())
	}
	return strings.TrimSpace(string(out)), nil
}

const (
	page       = "../../docs/reference/software.md"
	tableBegin = "<!-- made by TestSoftware -->\n"
	tableHead  = "| software | version | what the test does | settings that it needs |\n|---|---|---|---|\n"
	tableEnd   = "<!-- end -->"
)

func versionIn(table, name string) string {
	_, rest, _ := strings.Cut(table, "\n| "+name+" | ")
	version, _, _ := strings.Cut(rest, " |")
	return version
}

//go:embed go.mod
var requirements string

func moduleVersion(module string) string {
	_, rest, _ := strings.Cut(requirements, "\t"+module+" ")
	return strings.Fields(rest)[0]
}

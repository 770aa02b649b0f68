package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/sim/report"
)

var (
	replays = flag.Int("replays", 2, "how many seeds TestSeedGivesTheSameTrace runs twice")
	built   program
)

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "raftcask-sim-")
	if err == nil {
		built, err = build(dir, "", false)
	}
	code := 1
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	} else {
		code = m.Run()
	}
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

func mustPass(t *testing.T, p program, seed uint64) outcome {
	t.Helper()
	o, err := p.run(t.Context(), seed, false)
	if err != nil {
		t.Fatal(err)
	}
	if len(o.Violations) > 0 {
		t.Error(o.failure())
	}
	return o
}

// A change of the product gives a seed another trace. But the seed keeps its plan, and the order
// and the times of its faults.
func TestSeedsThatOnceFailed(t *testing.T) {
	for name, seed := range keptSeeds {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mustPass(t, built, seed)
		})
	}
}

// A seed with report.Bare has failed on a bare cluster, and might choose the other by itself.
var keptSeeds = map[string]uint64{
	"a serializable read misses the client's own write":    report.Bare + report.Broad + 1,
	"an outage closes a watch for good":                    report.Bare + report.Broad + 4,
	"followers cannot connect to their leader":             report.Bare + report.Broad + 10,
	"a write that ends a long outage counts as a failover": report.Broad + 11,
	"a rebooted leader does not reset a write":             report.Bare + report.Broad + 614595686763,
	"a holder that is cut off from the leader gives up":    report.Bare + report.Broad + 847155236379,
	"a slow disk ends its node":                            report.Bare + report.Broad + 1011,
	"a slow leader refuses a worker":                       report.Bare + report.Broad + 730551207,
	"a rebooted leader is elected again":                   report.Bare + report.Broad + 673643466675,
	"a distant node that lags refuses a renewal":           report.Bare + report.Broad + 864413552051,
	"a slow leader delays its distant successor":           report.Bare + report.Broad + 864413552160,
	"a job from a full disk is lost with its leader":       report.Bare + report.Broad + 864413552442,
	"a checker misses the stalls of a distant leader":      report.Bare + report.Broad + 261652002019, // also: a central leader that gets no large packets stays
	"a busy leader that gets no large packets stays":       report.Bare + report.Broad + 616567816238,
	"a follower's small write waits for its users":         report.Bare + report.Broad + 371735296913,
	"a follower's hang delays the end of a lease":          report.Bare + report.Broad + 895224859695,
	"disks become slow during a rotation":                  report.Bare + 328,
	"a closed watch stays in memory":                       report.Bare + 861,
	"slow disks delay the return of a job":                 report.Bare + 143922116024,
	"a lost answer ends the hold of ONCE early":            report.Bare + 5173,
	"a job returns when the leading zone is cut off":       report.Bare + 3333527668,
	"a deposed leader's refusal keeps a member unready":    report.Bare + 836194330065,
	"a restored node votes before gossip works":            report.Bare + 17,
	"a new segment delays the end of a lease":              828479141761,
	"a change of the users fails another user's command":   187,
	"a woken leader takes a revoked password":              22, // also: a write that Consul's client has given up comes late
	"a closed executor keeps a forwarded long command":     165331798911,
}

func TestSeedGivesTheSameTrace(t *testing.T) {
	if !built.exact {
		t.Fatal("the changes of the runtime do not fit this Go: adapt package goruntime")
	}
	const first = 102 // it has the checklist's cluster, and the next seed a bare one
	traces := make([]string, 2**replays)
	t.Run("runs", func(t *testing.T) {
		for i := range traces {
			t.Run(strconv.Itoa(i), func(t *testing.T) {
				t.Parallel()
				o, err := built.run(t.Context(), uint64(first+i/2), false)
				if traces[i] = o.Trace; err != nil || o.Trace == "" {
					t.Errorf("%v\n%s", err, o.failure())
				}
			})
		}
	})
	for i := 0; i < len(traces); i += 2 {
		if traces[i] != traces[i+1] || i > 0 && traces[i] == traces[i-2] {
			t.Errorf("seed %d: the traces are %s and %s, of %q", first+i/2, traces[i], traces[i+1], traces)
		}
	}
}

func TestEachCheckerQuotesTheGuarantees(t *testing.T) {
	var text string
	guides, _ := filepath.Glob("../../docs/*.md")
	reference, _ := filepath.Glob("../../docs/reference/*.md")
	for _, name := range append(guides, reference...) {
		page, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		text += strings.Join(strings.Fields(string(page)), " ")
	}
	file, err := parser.ParseFile(token.NewFileSet(), "world/checkers.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	names, promises := map[ast.Expr]bool{}, 0
	ast.Inspect(file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.CallExpr:
			names[n.Args[0]] = true
		case *ast.BasicLit:
			if promise, _ := strconv.Unquote(n.Value); !names[n] {
				if promises++; !strings.Contains(text, promise) {
					t.Errorf("the manual does not say %q", promise)
				}
			}
		}
		return true
	})
	if promises < 10 {
		t.Errorf("found only %d promises", promises)
	}
}

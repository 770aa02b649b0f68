package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// inModule enters a new module that has one package with these tests.
func inModule(t *testing.T, tests string) (failures string) {
	t.Chdir(t.TempDir())
	failures = filepath.Join(t.TempDir(), "failures")
	t.Setenv("GOTEST_FAILURES", failures)
	if err := os.Mkdir("p", 0o700); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"go.mod":      "module github.com/raftcask/raftcask\ngo 1.27\n",
		"p/p_test.go": "package p\nimport (\"os\"; \"testing\")\nvar seed = os.Getenv(\"RAFTCASK_SEED\")\n" + tests,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return failures
}

func TestEachFailureComesWithACommandThatRepeatsIt(t *testing.T) {
	failures := inModule(t, `
		func TestGood(t *testing.T) { t.Log("noise") }
		func TestA(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Error("first", seed, testing.Short()) }) }
		func TestAB(t *testing.T) { t.Error("second") }`)
	t.Setenv("RAFTCASK_SEED", "7")
	var out strings.Builder
	err := run([]string{"-vet=off", "-short", "-run=A|Good", "./..."}, &out)
	if got := out.String(); err == nil || strings.Contains(got, "noise") || !strings.Contains(got, "first 7") || !strings.Contains(got, "1 passed, 2 failed") {
		t.Fatalf("%v\n%s", err, got)
	}
	text, err := os.ReadFile(failures)
	commands := strings.Split(string(text), "repeat: ")[1:]
	if len(commands) != 2 {
		t.Fatalf("%q, %v", commands, err)
	}
	t.Setenv("RAFTCASK_SEED", "8")
	again, err := exec.Command("sh", "-c", commands[0]).CombinedOutput()
	if got := string(again); !strings.Contains(got, "first 7 true") || strings.Contains(got, "second") {
		t.Errorf("%s: %v\n%s", commands[0], err, got)
	}
}

func TestRunThatProvesNothingFails(t *testing.T) {
	for _, c := range []struct{ name, body, run, want string }{
		{"all tests skip", "t.Skip()", ".", "skip\tgithub.com"},
		{"a listed test is gone", "", "^Test(A|Renamed)$", "TestRenamed has not run"},
		{"the build fails", "missing()", ".", "undefined: missing"},
		{"a goroutine crashes", `go panic("cause"); select {}`, ".", "panic: cause"},
	} {
		t.Run(c.name, func(t *testing.T) {
			inModule(t, "func TestA(t *testing.T) { "+c.body+" }")
			var out strings.Builder
			err := run([]string{"-vet=off", "-run=" + c.run, "./..."}, &out)
			if got := fmt.Sprint(&out, err); err == nil || !strings.Contains(got, c.want) {
				t.Errorf("want a failure with %q:\n%s", c.want, got)
			}
		})
	}
}

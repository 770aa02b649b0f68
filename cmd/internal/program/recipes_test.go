package program

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// A function runs with its caller's rights, so a user who can replace one gains those rights.
func TestApplicationsOfTheManualCallFunctionsButCannotReplaceThem(t *testing.T) {
	_, port := startServe(t, t.TempDir())
	do := func(args ...string) (code int, output string) {
		code, stdout, stderr := raftcask(t, "", append([]string{"do", "--addr", loopback(port)}, args...)...)
		return code, stdout + stderr
	}
	const library = "#!lua name=shop\nredis.register_function('price', function() return 7 end)"
	eventually(t, "the library is loaded", func() bool {
		code, _ := do("FUNCTION", "LOAD", "REPLACE", library)
		return code == cli.ExitDone
	})
	recipes := []string{strings.Join(checklist.CreateUser(), " ")}
	for _, page := range []string{"first-cluster.md", "queues.md"} { // checklist's test compares users.md
		text, err := os.ReadFile("../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		found := regexp.MustCompile(`ACL SETUSER .*\+@all.*`).FindAllString(string(text), -1)
		if len(found) == 0 {
			t.Fatalf("%s has no recipe", page)
		}
		recipes = append(recipes, found...)
	}
	for _, recipe := range recipes {
		_, rules, _ := strings.Cut(recipe, "+@all")
		if code, out := do(strings.Fields("ACL SETUSER app reset on nopass +@all" + rules)...); code != cli.ExitDone {
			t.Fatalf("%s: %s", recipe, out)
		}
		t.Setenv("RAFTCASK_PASSWORD", "any")
		if code, out := do("--user=app", "FCALL", "price", "0"); code != cli.ExitDone || out != "7\n" {
			t.Errorf("%s: FCALL: %s", recipe, out)
		}
		for _, args := range [][]string{{"DELETE", "shop"}, {"FLUSH"}, {"RESTORE", "x", "FLUSH"}, {"LOAD", "REPLACE", library}} {
			if _, out := do(append([]string{"--user=app", "FUNCTION"}, args...)...); !strings.Contains(out, "NOPERM") {
				t.Errorf("%s: FUNCTION %s: %s", recipe, args[0], out)
			}
		}
		t.Setenv("RAFTCASK_PASSWORD", "")
	}
}

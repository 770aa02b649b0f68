package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/dispatch"
)

// runners are the methods that run a client's command without checking it.
var runners = []string{"Exec", "ExecStale", "ServeForward"}

// behindTheDispatcher are the places that may use runners, and why.
var behindTheDispatcher = map[string]string{
	"internal/server/admin/":        "only the dispatcher calls it, for RAFTCASK READ",
	"internal/server/policy/":       "it reads and writes its own hidden key, for a CONFIG SET that the dispatcher has checked",
	"internal/server/simulation.go": "only the simulation builds it, and it only reads counters",
	"internal/server/server.go":     "it gives the executor to package accounts, the watch of sessions and the peer port",
}

// TestFrontEndsHaveNoOtherWayIn: a port that ran a command itself would skip the ACL, and could
// write the key that holds the users. The table of imports keeps the executor from the ports. This
// test keeps them, and the code that joins them to the node, from getting it through an interface.
func TestFrontEndsHaveNoOtherWayIn(t *testing.T) {
	for _, tree := range []string{"transport", "internal/api", "internal/server"} {
		err := filepath.WalkDir("../../"+tree, func(path string, _ fs.DirEntry, err error) error {
			name := strings.TrimPrefix(filepath.ToSlash(path), "../../")
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			for place := range behindTheDispatcher {
				if strings.HasPrefix(name, place) {
					return nil
				}
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				return err
			}
			for node := range ast.Preorder(file) {
				if use, ok := node.(*ast.SelectorExpr); ok && (slices.Contains(runners, use.Sel.Name) || use.Sel.Name == "backend") {
					t.Errorf("%s uses %s: commands must go through a dispatch.Client", name, use.Sel.Name)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// TestDispatcherKeepsItsBackend: no exported field or method gives a front end the backend, runs a
// call that was not admitted, or lets a front end make a Request.
func TestDispatcherKeepsItsBackend(t *testing.T) {
	accounts := reflect.TypeFor[dispatch.Accounts]() // a part of Backend
	for _, value := range []any{new(dispatch.Dispatcher), new(dispatch.Client), new(dispatch.Batch), new(dispatch.Request)} {
		pointer := reflect.TypeOf(value)
		for field := range pointer.Elem().Fields() {
			if field.IsExported() && (field.Type.Implements(accounts) || pointer != reflect.TypeFor[*dispatch.Client]()) {
				t.Errorf("%v exports %s", pointer, field.Name)
			}
		}
		for method := range pointer.Methods() {
			leaks := slices.Contains(runners, method.Name)
			for result := range method.Type.Outs() {
				leaks = leaks || result.Implements(accounts)
			}
			if leaks {
				t.Errorf("%v has the method %s", pointer, method.Name)
			}
		}
	}
}

package architecture

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A struct that embeds the interface of a transaction hides the environment behind it, unless it
// has a method Unwrap, or holds an environment of its own.
func TestNoWrapperHidesTheEnvironment(t *testing.T) {
	transaction := regexp.MustCompile(`^(command\.|executor\.)?(Whole|Read)?Tx$`)
	wrappers := 0
	for _, p := range load(t) {
		if p.Module == nil || p.Module.Path != module {
			continue
		}
		embeds, unwraps := structsOf(t, p)
		for name, embedded := range embeds {
			if !slices.ContainsFunc(embedded, transaction.MatchString) {
				continue
			}
			wrappers++
			if !unwraps[name] && !slices.Contains(embedded, "txenv.Holder") {
				t.Errorf("%s.%s wraps a transaction, and needs a method Unwrap() command.Tx", p.ImportPath, name)
			}
		}
	}
	if wrappers == 0 {
		t.Error("the test recognizes no wrapper")
	}
}

// structsOf returns what each struct of a package embeds, and which types unwrap to a command.Tx.
func structsOf(t *testing.T, p pkg) (embeds map[string][]string, unwraps map[string]bool) {
	embeds, unwraps = map[string][]string{}, map[string]bool{}
	unwrap := "func() command.Tx"
	if p.ImportPath == module+"/internal/command" {
		unwrap = "func() Tx"
	}
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		names := map[ast.Expr]string{}
		for node := range ast.Preorder(file) {
			switch n := node.(type) {
			case *ast.TypeSpec:
				names[n.Type] = n.Name.Name
			case *ast.StructType:
				for _, field := range n.Fields.List {
					if field.Names == nil {
						embeds[names[n]] = append(embeds[names[n]], types.ExprString(field.Type))
					}
				}
			case *ast.FuncDecl:
				if n.Recv != nil && n.Name.Name == "Unwrap" && types.ExprString(n.Type) == unwrap {
					unwraps[strings.TrimPrefix(types.ExprString(n.Recv.List[0].Type), "*")] = true
				}
			}
		}
	}
	return embeds, unwraps
}

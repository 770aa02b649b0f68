package reference

import (
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

func read(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

// files lists the files of the repository, without what make and the benchmarks leave there.
func files(t *testing.T) (names []string) {
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (name == ".git" || name == "bin" || strings.HasPrefix(name, "bench/tmp-")):
			return fs.SkipDir
		case entry.Type().IsRegular():
			names = append(names, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

var product map[string]string

// sources returns the text of the product's Go files, by name.
func sources(t *testing.T) map[string]string {
	if product == nil {
		product = map[string]string{}
		for _, name := range files(t) {
			top, _, _ := strings.Cut(name, "/")
			if path.Ext(name) == ".go" && !strings.HasSuffix(name, "_test.go") && top != "tests" && top != "bench" {
				product[name] = read(t, path.Join(root, name))
			}
		}
	}
	return product
}

// search returns what the pattern's group matches in the sources below dir. It must find something,
// or else the code has changed so that a check checks nothing.
func search(t *testing.T, dir, pattern string) (found []string) {
	re := regexp.MustCompile(pattern)
	for name, text := range sources(t) {
		if strings.HasPrefix(name, dir) {
			for _, match := range re.FindAllStringSubmatch(text, -1) {
				found = append(found, match[1])
			}
		}
	}
	if found == nil {
		t.Fatalf("nothing in %q matches %s", dir, pattern)
	}
	slices.Sort(found)
	return slices.Compact(found)
}

// number returns the value of a constant, such as "internal/command/acl.maxUsers".
func number(t *testing.T, name string) int64 {
	dir, name, _ := strings.Cut(name, ".")
	n, exact := constant.Int64Val(constant.ToInt(evaluate(t, dir, ast.NewIdent(name))))
	if !exact {
		t.Fatalf("%s.%s is not an integer", dir, name)
	}
	return n
}

var timeUnits = map[string]time.Duration{"Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute, "Hour": time.Hour}

// evaluate computes a constant expression of the package in dir. Of other packages it knows only
// the units of time.
func evaluate(t *testing.T, dir string, e ast.Expr) constant.Value {
	switch e := e.(type) {
	case *ast.BasicLit:
		return constant.MakeFromLiteral(e.Value, e.Kind, 0)
	case *ast.ParenExpr:
		return evaluate(t, dir, e.X)
	case *ast.Ident:
		return evaluate(t, dir, definition(t, dir, e.Name))
	case *ast.SelectorExpr:
		if unit, ok := timeUnits[e.Sel.Name]; ok {
			return constant.MakeInt64(int64(unit))
		}
	case *ast.BinaryExpr:
		x, y := evaluate(t, dir, e.X), evaluate(t, dir, e.Y)
		if bits, _ := constant.Uint64Val(y); e.Op == token.SHL {
			return constant.Shift(x, e.Op, uint(bits))
		}
		return constant.BinaryOp(x, e.Op, y)
	}
	t.Fatalf("a constant in %s has an expression that is too hard: %#v", dir, e)
	return nil
}

// definition returns the expression of a constant that is declared outside of functions.
func definition(t *testing.T, dir, name string) ast.Expr {
	for file, text := range sources(t) {
		if path.Dir(file) != dir || !strings.Contains(text, name) {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), file, text, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for _, decl := range parsed.Decls {
			if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.CONST {
				for _, spec := range decl.Specs {
					if spec, ok := spec.(*ast.ValueSpec); ok && spec.Names[0].Name == name && spec.Values != nil {
						return spec.Values[0]
					}
				}
			}
		}
	}
	t.Fatalf("%s has no constant %s", dir, name)
	return nil
}

// commas writes 10000 as 10,000.
func commas(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", commas(n/1000), n%1000)
}

func size(bytes int64) string {
	unit := 0
	for ; bytes > 0 && bytes%1024 == 0; bytes /= 1024 {
		unit++
	}
	return commas(bytes) + " " + []string{"bytes", "KiB", "MiB", "GiB", "TiB"}[unit]
}

func duration(n int64) string {
	switch d := time.Duration(n); {
	case d > 24*time.Hour:
		return fmt.Sprint(d.Hours()/24, " days")
	case d >= time.Hour:
		return fmt.Sprint(d.Hours(), " h")
	case d >= time.Minute:
		return fmt.Sprint(d.Minutes(), " min")
	case d >= time.Second:
		return fmt.Sprint(d.Seconds(), " s")
	default:
		return fmt.Sprint(d.Milliseconds(), " ms")
	}
}

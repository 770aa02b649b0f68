// Command typecheck checks the types of packages and their tests for another system:
//
//	go run ./tests/typecheck linux/386 ./...
//
// It finds constants that overflow an int of 32 bits, and names that a system lacks. go vet would
// compile every library for that system first, which takes minutes.
package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	DepOnly         bool
	Module          struct{ Main bool }
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: typecheck OS/ARCH PACKAGE…")
		os.Exit(2)
	}
	if err := check(os.Args[1], os.Args[2:]); err != nil {
		fmt.Fprintf(os.Stderr, "for %s:\n%v\n", os.Args[1], err)
		os.Exit(1)
	}
}

func check(system string, patterns []string) error {
	goos, goarch, _ := strings.Cut(system, "/")
	list := exec.Command("go", append([]string{"list", "-deps", "-test", "-json=ImportPath,Dir,GoFiles,ImportMap,DepOnly,Module"}, patterns...)...)
	list.Env = append(os.Environ(), "GOOS="+goos, "GOARCH="+goarch, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("go list: %w", err)
	}
	c := checker{sizes: types.SizesFor("gc", goarch), files: token.NewFileSet(), checked: map[string]*types.Package{"unsafe": types.Unsafe}}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); { // each package follows its imports
		var p listed
		if err := in.Decode(&p); err != nil {
			return fmt.Errorf("go list: %w", err)
		}
		if p.ImportPath != "unsafe" && !strings.HasSuffix(p.ImportPath, ".test") {
			c.add(p)
		}
	}
	return errors.Join(c.errs...)
}

type checker struct {
	sizes   types.Sizes
	files   *token.FileSet
	checked map[string]*types.Package
	errs    []error
}

// add checks a package. Of a library it needs only the declarations.
func (c *checker) add(p listed) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(c.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			c.errs = append(c.errs, err)
			continue
		}
		files = append(files, file)
	}
	config := types.Config{
		Sizes: c.sizes, IgnoreFuncBodies: p.DepOnly && !p.Module.Main, Importer: importer{c.checked, p.ImportMap},
		Error: func(err error) { c.errs = append(c.errs, err) },
	}
	path, _, _ := strings.Cut(p.ImportPath, " ")                         // "a [a.test]" is a with its tests
	c.checked[p.ImportPath], _ = config.Check(path, c.files, files, nil) // config.Error has got the error
}

type importer struct {
	checked map[string]*types.Package
	renamed map[string]string
}

func (i importer) Import(path string) (*types.Package, error) {
	if name, ok := i.renamed[path]; ok {
		path = name
	}
	if p := i.checked[path]; p != nil {
		return p, nil
	}
	return nil, fmt.Errorf("go list has not listed %s", path)
}

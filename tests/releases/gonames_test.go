package releases

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/raftcask/raftcask/"

// loadPackages compiles the packages that match the patterns, and returns those that other modules
// can import. Helpers for our own tests are no part of the promise.
func loadPackages(t *testing.T, source string, patterns ...string) (packages []*types.Package) {
	t.Helper()
	out, err := goTool(source, nil, append([]string{"list", "-export", "-deps", "-f", "{{.ImportPath}}\t{{.Name}}\t{{.DepOnly}}\t{{.Export}}"}, patterns...)...)
	must(t, err)
	exports := map[string]string{}
	imports := importer.ForCompiler(token.NewFileSet(), "gc", func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	for line := range strings.Lines(out) { // each package follows its dependencies
		f := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		path, name, dependency := f[0], f[1], f[2] == "true"
		exports[path] = f[3]
		forOwnTests := strings.HasPrefix(path, module+"tests/") || strings.HasSuffix(path, "test") && name != "nodetest"
		if dependency || name == "main" || strings.Contains(path, "/internal/") || forOwnTests {
			continue
		}
		pkg, err := imports.Import(path)
		must(t, err)
		packages = append(packages, pkg)
	}
	return packages
}

// goNames lists the exported names with their types, and the fields and methods of the types.
//
// A type may move to another package and leave an alias behind. So each type is written with its
// first exported name that the release has, whether that is an alias now or not. release is nil
// while a release is recorded.
func goNames(packages []*types.Package, release offers) offers {
	s := &speller{names: map[*types.TypeName]string{}, found: offers{}}
	objects := map[string]types.Object{}
	for _, pkg := range packages {
		for _, name := range pkg.Scope().Names() {
			object, path := pkg.Scope().Lookup(name), strings.TrimPrefix(pkg.Path(), module)+"."+name
			if !object.Exported() {
				continue
			}
			objects[path] = object
			named, ok := types.Unalias(object.Type()).(*types.Named)
			if _, isType := object.(*types.TypeName); !isType || !ok || release != nil && !release["go\t"+path+" type"] {
				continue
			}
			if before := s.names[named.Obj()]; before == "" || path < before {
				s.names[named.Obj()] = path
			}
		}
	}
	for path, object := range objects {
		switch object.(type) {
		case *types.TypeName:
			s.addType(path, object.Type())
		case *types.Const:
			s.found.add("go", path, "const", s.spell(object.Type()))
		default:
			s.found.add("go", path, s.spell(object.Type()))
		}
	}
	return s.found
}

// speller writes types without what callers cannot depend on, such as the names of parameters.
type speller struct {
	names map[*types.TypeName]string
	found offers
}

func (s *speller) addType(path string, typ types.Type) {
	s.found.add("go", path, "type")
	if fields, ok := typ.Underlying().(*types.Struct); ok {
		s.addFields(path, fields)
	} else {
		s.found.add("go", path, "is", s.spell(typ.Underlying())) // a new method in an interface breaks its implementations
	}
	if types.Comparable(typ) && !types.IsInterface(typ) {
		s.found.add("go", path, "is comparable")
	}
	for receiver, typ := range map[string]types.Type{path: typ, "(*" + path + ")": types.NewPointer(typ)} {
		for method := range types.NewMethodSet(typ).Methods() {
			if method.Obj().Exported() {
				s.found.add("go", receiver+"."+method.Obj().Name(), s.spell(method.Type()))
			}
		}
	}
}

func (s *speller) addFields(path string, fields *types.Struct) {
	for field := range fields.Fields() {
		if field.Exported() {
			s.found.add("go", path+"."+field.Name(), s.spell(field.Type()))
		}
		if inner, ok := field.Type().Underlying().(*types.Struct); ok && field.Embedded() {
			s.addFields(path, inner)
		}
	}
}

func (s *speller) spell(typ types.Type) string {
	switch t := types.Unalias(typ).(type) {
	case *types.Named:
		name := s.nameOf(t.Obj())
		if t.TypeArgs().Len() > 0 {
			name += "[" + s.spellAll(slices.Collect(t.TypeArgs().Types())) + "]"
		}
		return name
	case *types.Pointer:
		return "*" + s.spell(t.Elem())
	case *types.Slice:
		return "[]" + s.spell(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), s.spell(t.Elem()))
	case *types.Map:
		return "map[" + s.spell(t.Key()) + "]" + s.spell(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] + s.spell(t.Elem())
	case *types.Tuple:
		var list []types.Type
		for v := range t.Variables() {
			list = append(list, v.Type())
		}
		return s.spellAll(list)
	case *types.Signature:
		dots := ""
		if t.Variadic() {
			dots = "..."
		}
		return fmt.Sprintf("func(%s%s) (%s)", s.spell(t.Params()), dots, s.spell(t.Results()))
	case *types.Interface:
		var methods []string
		for m := range t.Methods() {
			methods = append(methods, m.Name()+" "+s.spell(m.Type()))
		}
		return "interface{" + strings.Join(methods, "; ") + "}"
	default:
		return t.String()
	}
}

func (s *speller) spellAll(list []types.Type) string {
	var texts []string
	for _, t := range list {
		texts = append(texts, s.spell(t))
	}
	return strings.Join(texts, ", ")
}

func (s *speller) nameOf(t *types.TypeName) string {
	switch {
	case s.names[t] != "":
		return s.names[t]
	case t.Pkg() == nil:
		return t.Name()
	case strings.HasPrefix(t.Pkg().Path(), module):
		return "unnamed" // callers cannot write its name, so the name may change
	}
	return t.Pkg().Path() + "." + t.Name()
}

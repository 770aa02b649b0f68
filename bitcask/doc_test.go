package bitcask

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

// go doc shows no fields for an alias of an internal type, so its comment must list them.
func TestGoDocShowsTheFieldsOfEachType(t *testing.T) {
	aliases := map[string]any{
		"BackupReport": BackupReport{}, "RemoteCheckpoint": RemoteCheckpoint{}, "BackupOrigin": BackupOrigin{}, "LostKey": LostKey{},
		"CorruptError": CorruptError{}, "Damage": Damage{}, "VerifyReport": VerifyReport{}, "DumpRecord": DumpRecord{},
		"SalvageReport": SalvageReport{}, "Kind": struct{}{},
		"BackupHistory": BackupHistory{}, "BackupGeneration": BackupGeneration{}, "BackupDir": BackupDir{},
	}
	names, err := filepath.Glob("*.go")
	must(t, err)
	for _, name := range names {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		must(t, err)
		for _, decl := range file.Decls {
			types, ok := decl.(*ast.GenDecl)
			if !ok || types.Tok != token.TYPE {
				continue
			}
			spec := types.Specs[0].(*ast.TypeSpec)
			if !spec.Assign.IsValid() || !spec.Name.IsExported() {
				continue
			}
			if aliases[spec.Name.Name] == nil {
				t.Fatalf("add %s to this test", spec.Name)
			}
			for field := range reflect.TypeOf(aliases[spec.Name.Name]).Fields() {
				if field.IsExported() && !regexp.MustCompile(`\n\t(\w+, )?`+field.Name+`\b`).MatchString(types.Doc.Text()) {
					t.Errorf("the comment of %s lacks the field %s", spec.Name, field.Name)
				}
			}
		}
	}
}

func TestGoDocSaysWhichMethodsAreOnlyForRaft(t *testing.T) {
	names, err := filepath.Glob("*.go")
	must(t, err)
	var listed string
	comments := map[string]string{}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") || name == "simulation.go" {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		must(t, err)
		for _, decl := range file.Decls {
			if d, ok := decl.(*ast.GenDecl); ok && strings.HasPrefix(d.Doc.Text(), "Store is ") {
				listed = d.Doc.Text()
			}
			if f, ok := decl.(*ast.FuncDecl); ok && f.Recv != nil && f.Name.IsExported() && types.ExprString(f.Recv.List[0].Type) == "*Store" {
				comments[f.Name.Name] = f.Doc.Text()
			}
		}
	}
	for method := range reflect.TypeFor[*Store]().Methods() {
		comment, declared := comments[method.Name]
		forApplications := regexp.MustCompile(`\b` + method.Name + `\b`).MatchString(listed)
		if declared && forApplications == strings.Contains(comment, "Only for Raft") {
			t.Errorf("either list %s in the comment of Store, or say that it is only for Raft", method.Name)
		}
	}
}

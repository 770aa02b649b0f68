package bitcask

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"
)

// go doc shows no fields for an alias of a type of another package, so its comment must list them.
func TestGoDocShowsTheFieldsOfEachType(t *testing.T) {
	aliases := map[string]any{
		"BackupReport": BackupReport{}, "BackupHistory": BackupHistory{}, "BackupGeneration": BackupGeneration{},
		"CorruptError": CorruptError{}, "Damage": Damage{}, "VerifyReport": VerifyReport{}, "SalvageReport": SalvageReport{},
		"LostKey": LostKey{}, "MergeWindow": MergeWindow{}, "SyncHistogram": SyncHistogram{}, "Durability": struct{}{},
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

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

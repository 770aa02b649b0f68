package consul

import (
	"encoding/json"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"testing"
)

type parameters struct {
	Parameters []struct {
		Ref string `json:"$ref"`
	}
}

func (p parameters) names() (names []string) {
	for _, param := range p.Parameters {
		if param.Ref != "" {
			names = append(names, path.Base(param.Ref))
		}
	}
	return names
}

func TestOpenAPIAgreesWithTheRoutes(t *testing.T) {
	var doc struct {
		Paths map[string]struct {
			parameters
			Get, Put, Delete, Post, Patch *parameters
		}
		Components struct {
			Parameters map[string]struct{ Name string }
			Schemas    map[string]struct{ Properties map[string]any }
		}
	}
	if err := json.Unmarshal(openAPI, &doc); err != nil {
		t.Fatal(err)
	}
	described, served := map[string][]string{}, map[string][]string{}
	for name, item := range doc.Paths {
		prefix, _, _ := strings.Cut(name, "{")
		for method, operation := range map[string]*parameters{"GET": item.Get, "PUT": item.Put, "DELETE": item.Delete, "POST": item.Post, "PATCH": item.Patch} {
			if operation == nil {
				continue
			}
			var names []string
			for _, ref := range slices.Concat(item.names(), operation.names()) {
				names = append(names, doc.Components.Parameters[ref].Name)
			}
			described[method+" "+prefix] = slices.Sorted(slices.Values(names))
		}
	}
	for _, r := range routes {
		served[r.method+" "+r.path] = slices.Sorted(strings.FieldsSeq(commonParams + " " + r.params))
	}
	if !reflect.DeepEqual(described, served) {
		t.Errorf("openapi.json has\n%v\nbut the routes are\n%v", described, served)
	}
	for name, value := range map[string]any{"Entry": entry{}, "Operation": op{}, "Outcome": txnAnswer{}, "Session": session{}, "Batch": batch{}, "Event": event{}} {
		var fields []string
		for _, f := range reflect.VisibleFields(reflect.TypeOf(value)) {
			if tag, _, _ := strings.Cut(f.Tag.Get("json"), ","); tag != "" {
				fields = append(fields, tag)
			} else if f.IsExported() {
				fields = append(fields, f.Name)
			}
		}
		slices.Sort(fields)
		if have := slices.Sorted(maps.Keys(doc.Components.Schemas[name].Properties)); !slices.Equal(have, fields) {
			t.Errorf("%s has the fields %v in openapi.json, and %v in the code", name, have, fields)
		}
	}
}

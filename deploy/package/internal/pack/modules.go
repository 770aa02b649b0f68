package main

import (
	"bytes"
	"cmp"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// module is one that a program links. Go's standard library has the path "std".
type module struct {
	Path, Version, Dir string

	folders map[string]bool // of its linked packages, and their parents; relative to Dir
}

func setting(info *buildinfo.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

// linkedBy returns the other modules in some programs, sorted by path.
func linkedBy(programs ...string) ([]*module, error) {
	found := map[string]*module{}
	for _, program := range programs {
		if err := addModules(found, program); err != nil {
			return nil, fmt.Errorf("list the modules of %s: %w", program, err)
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b *module) int { return cmp.Compare(a.Path, b.Path) }), nil
}

func addModules(found map[string]*module, program string) error {
	info, err := buildinfo.ReadFile(program)
	if err != nil {
		return err
	}
	list := exec.Command("go", "list", "-deps", "-json=Dir,Root,Module", info.Path)
	list.Env, list.Stderr = append(os.Environ(), "CGO_ENABLED=0", "GOOS="+setting(info, "GOOS"), "GOARCH="+setting(info, "GOARCH")), os.Stderr
	out, err := list.Output()
	if err != nil {
		return err
	}
	for in := json.NewDecoder(bytes.NewReader(out)); in.More(); {
		var p struct {
			Dir, Root string
			Module    *module
		}
		if err := in.Decode(&p); err != nil {
			return err
		}
		m := cmp.Or(p.Module, &module{Path: "std", Version: info.GoVersion, Dir: p.Root})
		if found[m.Path] == nil {
			found[m.Path], m.folders = m, map[string]bool{".": true}
		}
		m = found[m.Path] // the packages that std vendors come later, and have another Root
		for dir := p.Dir; len(dir) > len(m.Dir); dir = filepath.Dir(dir) {
			m.folders[dir[len(m.Dir)+1:]] = true
		}
	}
	delete(found, info.Main.Path)
	return nil
}

var legalName = regexp.MustCompile(`(?i)^((un)?licen[cs]e|copying|notice|patents)`)

// legalText returns the licenses and notices that cover the linked packages, each under its name.
func (m *module) legalText() (string, error) {
	var text strings.Builder
	for _, folder := range slices.Sorted(maps.Keys(m.folders)) {
		entries, err := os.ReadDir(filepath.Join(m.Dir, folder))
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			if e.IsDir() || !legalName.MatchString(e.Name()) || filepath.Ext(e.Name()) == ".go" {
				continue
			}
			contents, err := os.ReadFile(filepath.Join(m.Dir, folder, e.Name()))
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&text, "--- %s\n\n%s\n", filepath.ToSlash(filepath.Join(folder, e.Name())), contents)
		}
	}
	if text.Len() == 0 {
		return "", fmt.Errorf("%s has no license file in %s, so it cannot be shipped", m.Path, m.Dir)
	}
	return text.String(), nil
}

func writeLicenses(out io.Writer, program string) error {
	modules, err := linkedBy(program)
	if err != nil {
		return err
	}
	var all bytes.Buffer
	all.WriteString("raftcask contains Go's standard library (std) and the following modules, unmodified.\n" +
		"The command \"go mod download MODULE@VERSION\" fetches the source code of a module.\n")
	for _, m := range modules {
		text, err := m.legalText()
		if err != nil {
			return err
		}
		fmt.Fprintf(&all, "\n=== %s@%s\n\n%s", m.Path, m.Version, text)
	}
	_, err = all.WriteTo(out)
	return err
}

func writeBill(out io.Writer, version string, programs []string) error {
	modules, err := linkedBy(programs...)
	if err != nil {
		return err
	}
	var components []object
	for _, m := range modules {
		text, err := m.legalText()
		if err != nil {
			return err
		}
		components = append(components, component("library", m.Path, m.Version, object{"name": "License of " + m.Path, "text": object{"content": text}}))
	}
	encoder := json.NewEncoder(out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(object{
		"bomFormat": "CycloneDX", "specVersion": "1.6", "version": 1, "components": components,
		"metadata": object{"component": component("application", "github.com/raftcask/raftcask", version, object{"id": "Apache-2.0"})},
	})
}

func component(kind, path, version string, license object) object {
	if path == "std" { // as the databases of vulnerabilities call it
		path, version = "stdlib", strings.TrimPrefix(version, "go")
	}
	url := "pkg:golang/" + path + "@" + strings.ReplaceAll(version, "+", "%2B")
	return object{"type": kind, "name": path, "version": version, "purl": url, "bom-ref": url, "licenses": []object{{"license": license}}}
}

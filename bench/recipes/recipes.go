package main

import (
	"bytes"
	"context"
	"embed"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"

	_ "github.com/redis/rueidis" // keeps it in go.mod, for testdata/clients.go.tmpl

	"github.com/raftcask/raftcask/internal/rig"
)

// recipe is a section of the manual that sets a client up.
type recipe struct {
	name          string // in the templates
	title         string // in the table of pauses
	page, heading string
	// interpreter runs the script. Both are empty for the clients in Go, which share one program.
	interpreter, script string
	subscribes          bool // subscribersPage has its loop
}

var recipes = []recipe{
	{"python", "redis-py", clientsPage, "Python with redis-py", "/usr/bin/python3", "client.py", true},
	{"ruby", "redis-rb", clientsPage, "Ruby with redis-rb", "ruby", "client.rb", true},
	{"php", "phpredis", clientsPage, "PHP with phpredis", "php", "client.php", true},
	{"goredis", "go-redis", clientsPage, "Go with go-redis", "", "", true},
	{"rueidis", "rueidis", clientsPage, "Go with rueidis", "", "", true},
	{"sdk", "Go SDK", clientsPage, "Go with raftcask's SDK", "", "", false},
	{"haproxy", "HAProxy, with go-redis", clientsPage, "Load balancer: HAProxy", "", "", false},
	{"consul", "HAProxy, with Consul's client", "from-consul.md", "Connect through HAProxy", "", "", false},
	{"etcd", "etcd's client", "from-etcd.md", "Connect with etcd's Go client", "", "", false},
}

const (
	goProgram      = "clients"
	templateSuffix = ".tmpl"
)

//go:embed testdata
var templates embed.FS

// command returns the command line of a program that makePrograms has put into dir.
func (r recipe) command(dir string, as role) []string {
	if r.script == "" {
		return []string{filepath.Join(dir, goProgram), string(as), r.name}
	}
	return rig.Debian13(r.interpreter, filepath.Join(dir, r.script), string(as))
}

// readRecipes returns the code of all recipes, by their names.
func readRecipes(m manual, secure bool) (map[string]code, error) {
	printed := map[string]code{}
	for _, r := range recipes {
		c, err := m.code(r, secure)
		if err != nil {
			return nil, err
		}
		printed[r.name] = c
	}
	return printed, nil
}

// makePrograms fills in the templates, and compiles the one in Go with the modules of bench.
func makePrograms(ctx context.Context, dir string, printed map[string]code) error {
	all, err := template.ParseFS(templates, "testdata/*"+templateSuffix)
	if err != nil {
		return err
	}
	for _, t := range all.Templates() {
		var source bytes.Buffer
		if err := t.Execute(&source, printed); err != nil {
			return err
		}
		path := filepath.Join(dir, strings.TrimSuffix(t.Name(), templateSuffix))
		if err := os.WriteFile(path, source.Bytes(), 0o600); err != nil {
			return err
		}
	}
	path := filepath.Join(dir, goProgram)
	out, err := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", path, path+".go").CombinedOutput()
	if err != nil {
		return fmt.Errorf("compile the manual's Go code: %w\n%s", err, out)
	}
	return nil
}

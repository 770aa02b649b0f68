package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

// program is package world, compiled. It is a test, because only tests may use testing/synctest.
type program struct {
	path     string
	exact    bool   // it has the changed runtime, so a seed always gives the same run
	counters string // the directory for the counters of statements; empty if it counts none
}

// overlay is the file that go build -overlay reads.
type overlay struct{ Replace map[string]string }

// build compiles the program into dir. If changes is not empty, it names an overlay with changes of
// the product. With cover, the program counts statements (cover.go). The working directory must be
// that of this package.
func build(dir, changes string, cover bool) (program, error) {
	p, product := program{path: filepath.Join(dir, "world.test")}, overlay{map[string]string{}}
	flags := []string{"-c", "-vet=off", "-tags=simulation", "-o", p.path}
	if cover {
		p.counters, flags = filepath.Join(dir, "counters"), append(flags, coverFlags()...)
	}
	if cover && changes != "" {
		return p, errors.New("-cover and -overlay exclude each other: Go's cover tool would ignore the changes")
	}
	if changes != "" {
		text, err := os.ReadFile(changes)
		if err == nil {
			err = json.Unmarshal(text, &product)
		}
		if err != nil {
			return p, fmt.Errorf("read the overlay: %w", err)
		}
	}
	whole, unfit := withRuntime(dir, product)
	if unfit == nil {
		unfit = goTool(dir, whole, "build", "./goruntime")
	}
	if p.exact = unfit == nil; !p.exact {
		fmt.Printf("The changes of the runtime do not fit this Go, so no run can be replayed exactly, and nodes do not freeze: %v\n", unfit)
		whole = product
	}
	return p, goTool(dir, whole, "test", append(flags, "./world")...)
}

// withRuntime writes the changed files of Go's runtime into dir, and adds them to an overlay.
func withRuntime(dir string, product overlay) (overlay, error) {
	whole := overlay{map[string]string{}}
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return whole, fmt.Errorf("go env: %w", err)
	}
	own, err := filepath.Abs("goruntime")
	if err != nil {
		return whole, err
	}
	files, err := goruntime.Overlay(strings.TrimSpace(string(goroot)), own)
	if err != nil {
		return whole, err
	}
	for path, text := range files {
		whole.Replace[path] = filepath.Join(dir, strconv.Itoa(len(whole.Replace))+".txt")
		if err := os.WriteFile(whole.Replace[path], []byte(text), 0o600); err != nil {
			return whole, err
		}
	}
	for path, other := range product.Replace {
		whole.Replace[path] = other
	}
	return whole, nil
}

func goTool(dir string, o overlay, command string, args ...string) error {
	path := filepath.Join(dir, "overlay.json")
	text, err := json.Marshal(o)
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		return err
	}
	cmd := exec.Command("go", append([]string{command, "-overlay", path}, args...)...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go %s: %w\n%s", command, err, out)
	}
	return nil
}

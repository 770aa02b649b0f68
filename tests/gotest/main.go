// Command gotest runs go test for the Makefile:
//
//	gotest -short -timeout=20m ./...
//
// Each flag must be one word. Unlike go test, it prints the command that repeats each failure, and
// does not say "ok" for a package that has skipped all its tests. It fails if no test has run, or if
// a list such as -run='^Test(A|B)$' names a test that has not run.
//
// It also appends those commands to the file that GOTEST_FAILURES names.
package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "FAIL:", err)
		os.Exit(1)
	}
}

func run(args []string, out io.Writer) error {
	cmd := exec.Command("go", append([]string{"test", "-json"}, args...)...)
	cmd.Stderr = os.Stderr
	events, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	r := newReport(out)
	err = errors.Join(r.read(events), cmd.Wait())

	var commands string
	for _, f := range r.failures {
		commands += "repeat: " + f.command(args) + "\n"
	}
	fmt.Fprintf(out, "%s%d passed, %d failed, %d skipped\n", commands, len(r.passed), len(r.failures), r.skipped)
	if err != nil {
		return errors.Join(err, appendTo(os.Getenv("GOTEST_FAILURES"), commands))
	}
	if len(r.passed) == 0 {
		return errors.New("no test has run")
	}
	for _, name := range listedTests(args) {
		if !slices.Contains(r.passed, name) {
			err = errors.Join(err, fmt.Errorf("%s has not run: it was skipped, or has another name", name))
		}
	}
	return err
}

// listedTests returns the names in a flag of the form -run=^Test(A|B)$.
func listedTests(args []string) (names []string) {
	list := regexp.MustCompile(`-run=\^Test\(([\w|]+)\)\$`).FindStringSubmatch(strings.Join(args, " "))
	if list == nil {
		return nil
	}
	for name := range strings.SplitSeq(list[1], "|") {
		names = append(names, "Test"+name)
	}
	return names
}

// command returns the line that repeats a failure, for a shell in the root of the repository. It
// lacks RAFTCASK_BUILT, so that the test builds the program from the present code.
func (f failure) command(args []string) string {
	var words []string
	for _, variable := range os.Environ() {
		name, value, _ := strings.Cut(variable, "=")
		if slices.Contains([]string{"CGO_ENABLED", "RAFTCASK_SEED", "RAFTCASK_RACE", "RAFTCASK_SAMPLE", "RAFTCASK_NFPM"}, name) {
			words = append(words, name+"="+quote(value))
		}
	}
	words = append(words, "go", "test", "-C", strings.TrimPrefix(f.pkg, "github.com/raftcask/raftcask/"))
	for _, arg := range args {
		replaced := f.test != "" && strings.HasPrefix(arg, "-run=")
		if strings.HasPrefix(arg, "-") && !replaced {
			words = append(words, quote(arg))
		}
	}
	if f.test != "" {
		words = append(words, quote("-run=^"+f.test+"$"))
	}
	return strings.Join(words, " ")
}

func quote(word string) string {
	if regexp.MustCompile(`^[\w=./-]+$`).MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// appendTo does nothing if the path is empty.
func appendTo(path, text string) error {
	if path == "" {
		return nil
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

package rig

import (
	"os"
	"path/filepath"
)

// Debian13 returns the command line that runs a program of Debian 13, whose libraries the manual
// describes. The working directory must be inside the repository. See tests/debian13.
func Debian13(command ...string) []string {
	const script = "tests/debian13"
	dir, _ := os.Getwd() // after an error, the command fails and names the script
	for dir != filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, script)); err == nil {
			break
		}
		dir = filepath.Dir(dir)
	}
	return append([]string{filepath.Join(dir, script)}, command...)
}

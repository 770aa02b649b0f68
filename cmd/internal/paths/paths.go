// Package paths checks and quotes the paths on a command line.
package paths

import (
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// remote matches the beginning of what other tools take for a place on another machine:
// s3://bucket, host:/path, user@host:path.
var remote = regexp.MustCompile(`^([^/:]{2,}:(/|$)|[^/:@]+@[^/:]+:)`)

// CheckLocal refuses a path whose author cannot have meant a local directory of that name. role is
// the name of the argument in the usage line.
func CheckLocal(role, path string) error {
	switch {
	case path == "":
		return cli.Usagef("%s is a local directory, and its name is empty", role)
	case path == "-":
		return cli.Usagef(`%s is a local directory, not standard input or output; write "./-" for a directory of that name`, role)
	case path == "~" || strings.HasPrefix(path, "~/"):
		return cli.Usagef("%s is a local directory, and the shell has not expanded the ~ in %q", role, path)
	case remote.MatchString(path): // without the path, because a URL may contain a password
		return cli.Usagef(`%s is a local directory, not a URL or a path on another machine: copy the directory with another tool, or put "./" before a local name`, role)
	}
	return nil
}

// IsAddress reports whether text has the form host:port.
func IsAddress(text string) bool {
	host, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = strconv.ParseUint(port, 10, 16)
	}
	return err == nil && !strings.Contains(host, "/")
}

// plainWord matches what a shell reads as it is written.
var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// ShellWord quotes a path for a command that people paste into a shell.
func ShellWord(path string) string {
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}

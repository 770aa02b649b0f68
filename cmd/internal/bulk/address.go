package bulk

import (
	"os"
	"regexp"
	"strings"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// addressForm matches what people type for a server besides a URL: a scheme with too few slashes,
// a login, or a host with a port. A port has four or five digits, so that 12:30 is none.
var addressForm = regexp.MustCompile(`(?i)^\s*((rediss?|valkeys?|etcds?|https?)(:|//)|[^/]*:[^/]*@|([\w.-]*|\[[\da-f:.]+\]):\d{4,5}(/\d*)?\s*$)`)

// refuseAddress returns an error if an argument that would be taken for a path looks like the
// address of a server. The error does not repeat the argument, which may have a password.
func refuseAddress(command, arg, schemes string) error {
	if !strings.Contains(arg, "://") {
		if _, err := os.Lstat(arg); err == nil || !addressForm.MatchString(arg) {
			return nil
		}
	}
	return cli.Usagef("%s: the argument looks like the address of a server, which must begin with %s; put ./ before a path that looks so", command, schemes)
}

// Command node is the same program as cmd/raftcask, which go install gives the better name.
package main

import (
	"os"

	"github.com/raftcask/raftcask/cmd/internal/program"
)

// version is set by the build: -ldflags "-X main.version=v1.2.3".
var version = ""

func main() { os.Exit(program.Main(version)) }

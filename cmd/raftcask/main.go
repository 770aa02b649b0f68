// Command raftcask is a replicated key-value store with the protocols of Redis, etcd and Consul.
//
//	go install github.com/raftcask/raftcask/cmd/raftcask@latest
//	raftcask dev
package main

import (
	"os"

	"github.com/raftcask/raftcask/cmd/internal/program"
)

// version is set by the build: -ldflags "-X main.version=v1.2.3".
var version = ""

func main() { os.Exit(program.Main(version)) }

package server

import (
	"cmp"

	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/machine"
)

const (
	// Clients may hold a sixteenth of the memory. Uncollected garbage can double this.
	clientShare     = 16
	minClientMemory = 128 << 20 // room for the largest command and the largest reply
	maxClientMemory = 512 << 20
	// With less than smallMemory, clients get the least that --client-memory allows.
	smallMemory       = 512 << 20
	smallClientMemory = 64 << 20
	// leastClientMemory stays for the clients however much the index takes.
	leastClientMemory = 24 << 20

	scriptShare     = 8
	maxScriptMemory = 1 << 30
	// unknownMemory is assumed for scripts where the system does not tell its memory.
	unknownMemory = 2 << 30

	maxReplyBytes = 1 << 30
)

// DefaultClientMemory is a sixteenth of the memory that this process may use, from 128 to 512 MiB.
// If the process may use less than 512 MiB, it is 64 MiB.
func DefaultClientMemory() int64 {
	clients, _ := budgets(memoryLimit("/"))
	return clients
}

// DefaultPolicy returns the defaults of the settings that the cluster stores. A script gets an
// eighth of the memory that this process may use, up to 1 GiB.
func DefaultPolicy() policy.Values {
	_, script := budgets(memoryLimit("/"))
	return policy.Defaults(int(script))
}

// budgets returns the defaults for a limit of the memory, which is 0 if it is not known.
func budgets(limit int64) (clients, script int64) {
	script = min(max(cmp.Or(limit, unknownMemory)/scriptShare, 1<<20), maxScriptMemory)
	if limit > 0 && limit < smallMemory {
		return smallClientMemory, script
	}
	return min(max(limit/clientShare, minClientMemory), maxClientMemory), script
}

// replyBytes returns the longest reply that leaves the other clients some of their memory.
func replyBytes(clientMemory int64) int { return int(min(clientMemory/4*3, maxReplyBytes)) }

// warnAboutMemory logs budgets that the process cannot afford.
func (s *Server) warnAboutMemory() {
	limit := memoryLimit("/")
	if index := s.cfg.Limits.Memory.Bytes; limit > 0 && index+index/4 > limit/8*7 { // the second limit is a quarter higher
		s.log.Warn("--max-memory takes most of the memory that this process may use, so the node may be killed before it refuses keys: lower it, or raise the limit",
			"max_memory", index, "limit", limit)
	}
	if limit > 0 && s.cfg.ClientMemory+int64(s.cfg.Policy.ScriptBytes) > limit/4*3 {
		s.log.Warn("--client-memory and --script-memory take most of the memory that this process may use, so clients can get it killed: lower them, or raise the limit",
			"client_memory", s.cfg.ClientMemory, "script_memory", s.cfg.Policy.ScriptBytes, "limit", limit)
	}
}

// memoryLimit returns how much memory this process may use, or 0 if that is not known.
func memoryLimit(root string) int64 { return machine.MemoryLimit(root) }

// otherFiles is roughly how many files a node with little data has open, besides its client
// connections.
const otherFiles = 32

// limitClients reduces the number of clients to what the file descriptors allow.
func (s *Server) limitClients() {
	room := fdlimit.Max() - fdlimit.Reserve() - otherFiles
	if s.cfg.MaxClients <= room {
		return
	}
	s.log.Warn("the process cannot open enough files for --max-clients: raise its limit (ulimit -n, LimitNOFILE)",
		"max_clients", s.cfg.MaxClients, "open_files", fdlimit.Max(), "clients_served", room)
	s.cfg.MaxClients = room
}

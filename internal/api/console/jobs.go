package console

// This file adds what package joblib knows to the replies, so that the page recognizes no library.

import (
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
)

// memberReads are the commands whose replies have the members of the key that follows their name.
var memberReads = []string{"LRANGE", "ZRANGE", "SSCAN", "HSCAN", "XRANGE", "XREVRANGE"}

// withJobs adds to the rendered reply to a command. A member that is a job becomes {"head",
// "length", "job"}, and each queue of RAFTCASK QUEUES gets a queueInfo as its last element.
func withJobs(args [][]byte, rendered any) any {
	named := func(name string) bool { return command.IsWord(args[0], name) }
	list, isList := rendered.([]any)
	switch {
	case !isList || len(args) < 2:
	case slices.ContainsFunc(memberReads, named):
		describeMembers(args[1], list)
	case named("RAFTCASK") && command.IsWord(args[1], "QUEUES"):
		page, _ := list[1].([]any)
		for i := range page {
			queue, _ := page[i].([]any)
			text, _ := queue[0].(string)
			key, _ := narrow(text)
			page[i] = append(queue, infoOf(key))
		}
	}
	return rendered
}

func describeMembers(key []byte, list []any) {
	for i := range list {
		switch item := list[i].(type) {
		case []any:
			describeMembers(key, item)
		case string:
			member, _ := narrow(item)
			if job, ok := joblib.Parse(key, member); ok {
				list[i] = map[string]any{"head": item, "length": len(member), "job": job}
			}
		}
	}
}

// queueInfo is what the key of a queue says about it.
type queueInfo struct {
	// Name and Priority are set if the list has one priority of a queue.
	Name     string `json:"name,omitempty"`
	Priority string `json:"priority,omitempty"`
	// Hashes is set if the members are only ids.
	Hashes *jobHashes `json:"hashes,omitempty"`
}

// jobHashes says where the job with an id is.
type jobHashes struct {
	Library string `json:"system"`
	Prefix  string `json:"prefix"`
	// Fields names the fields with the call, and with the time at which the job was enqueued.
	Fields [2]string `json:"fields"`
}

func infoOf(key []byte) (info queueInfo) {
	if name, priority := joblib.CutPriority(key); priority != nil {
		info.Name, info.Priority = widen(name), string(priority)
	}
	if prefix := joblib.RQJobPrefix(key); prefix != nil {
		info.Hashes = &jobHashes{joblib.RQ, widen(prefix), [2]string{joblib.RQCall, joblib.RQEnqueuedAt}}
	}
	return info
}

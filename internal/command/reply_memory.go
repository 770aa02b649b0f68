package command

import "github.com/raftcask/raftcask/internal/data/refusal"

// outOfMemory begins with the words of Redis, by which client libraries know the error.
var outOfMemory = "OOM " + refusal.NoMemory.Text()

// OutOfMemory is the reply to a write that would add to a full memory. As in Redis, it concerns
// only this command, and libraries do not send the command again.
func OutOfMemory() Reply { return Err(outOfMemory) }

package command

// outOfMemory begins with the words of Redis, by which client libraries know the error.
const outOfMemory = "OOM command not allowed when used memory > 'maxmemory'. Nothing was applied: delete keys, or raise --max-memory"

// OutOfMemory is the reply to a write that would add to a full memory. As in Redis, it concerns
// only this command, and libraries do not send the command again.
func OutOfMemory() Reply { return Err(outOfMemory) }

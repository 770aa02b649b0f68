package main

// absenceChanges let a node guess wrongly after it, or its client, was silent for some seconds.
var absenceChanges = []change{
	// A node that thaws applies the writes of clients that have long gone on elsewhere.
	{"thawed-node-writes-late", simulation, `given-up write`, edits{
		{"internal/dispatch/abandoned.go", `if c.Socket == nil {`, `if true {`},
	}},
	// A client that has closed its side gets no reply to a write that has had to wait.
	{"half-close-ends-the-connection", simulation, `reader is answered`, edits{
		{"internal/api/resp/ahead.go", `c.client.InputEnded()`, `c.client.CutOff()`},
	}},
	// A client with many unread replies counts as gone, so its write waits until it is refused.
	{"full-window-is-silence", simulation, `worker goes on`, edits{
		{"internal/dispatch/abandoned.go", `q.Bytes > 0 && !q.Silent`, `false`},
	}},
	// A node without a majority says that a full queue is empty.
	{"outage-gives-nil", simulation, `nil is a read`, edits{
		{"internal/dispatch/wait_block.go", `b.outage.Begin()`, `if b.outage.Begin(); b.late() { return new(command.NilArray()) }`},
	}},
	// A node judges a login by the users that it happens to know.
	{"login-is-no-read", simulation, `logins`, edits{
		{"internal/dispatch/access_login.go", `sure = c.compareUsers(c.ctx, arrived.Add(usersSyncTimeout))`, `sure = true`},
	}},
	// After a pause, each pop of the next second waits for a probe.
	{"passed-probe-ends-no-doubt", simulation, `one probe`, edits{
		{"internal/dispatch/redeliver/absent.go", `c.resumedAt = time.Time{}`, ``},
	}},
}

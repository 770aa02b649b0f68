package main

const (
	costs = "internal/server TestCostsOfRequests/"
	loads = "internal/server TestCostsOf"
)

// costChanges make requests dearer without changing a reply.
var costChanges = []change{
	// With TLS, each read returns one command.
	{"costs-load-tls-commits-one-by-one", loads + "ASharedConnection", `expected at least`, edits{
		{"internal/sys/rawtcp/arrived.go", "if socket == nil {\n\t\treturn n, nil", "if true {\n\t\treturn n, nil"},
	}},
	// A read stops at the end of a long argument.
	{"costs-load-long-argument-ends-its-batch", loads + "SlightlyLargerValuesInAPipeline", `expected at least`, edits{
		{"internal/api/resp/internal/wire/parser.go", ` && p.missing() >= len(p.buf)`, ``},
	}},
	// Every large write is followed by the longest pause.
	{"costs-load-pause-ignores-the-size", loads + "SlightlyLargerValuesBesideSmallWrites", `expected at least`, edits{
		{"cluster/propose/entry_pace.go", `longestPause * excess * excess`, `longestPause`},
	}},
	// Slow disks get two entries at a time.
	{"costs-load-slow-disks-share-no-sync", loads + "BulkWritersOnSlowDisks", `expected at least`, edits{
		{"cluster/propose/entry_flight.go", ` || p.leavesRenewalsTimeLocked()`, ``},
	}},
	// On slow disks, a follower gets one request at a time.
	{"costs-load-renewal-needs-three-syncs", loads + "BulkWritersOnSlowDisks", `expected at most`, edits{
		{"cluster/pace_distance.go", ` || p.slowCommits`, ``},
	}},
	// The window takes a throttled disk for a full link.
	{"costs-load-window-stays-narrow", loads + "BulkWritersWhoseDisksAreThrottled", `expected at least`, edits{
		{"internal/sys/flow/window.go", `w.followDisks(f)`, ``},
	}},
	// A waiter keeps its turn until its pop is committed.
	{"costs-load-jobs-go-one-by-one", loads + "JobsForIdleWorkers", `expected at most`, edits{
		{"internal/dispatch/wait_block.go", `c.d.waiting.noteQueued(&b.waiter)`, ``},
	}},
	// The first batch from a queue starts a look-ahead.
	{"costs-first-batch-reads-ahead", costs + "one_batch_of_10_from_a_list", `KiB is`, edits{
		{"internal/data/tree/queue.go", `if q.before == 0 {`, `if false {`},
	}},
	// Entries that only read ignore the gap, and are confirmed one after another.
	{"costs-reads-stall-writes", costs + "transaction_that_only_reads", `set is`, edits{
		{"cluster/propose/entry_reads.go", `p.departLocked(e, 0)`, ``},
		{"cluster/propose/entry_reads.go", `if e.reads.continued {`, `if p.confirmTerm(e.term) {`},
	}},
	// A dry run fetches a value that an earlier command of its pipeline replaces.
	{"costs-overwrites-read-old-values", costs + "session:_SET_and_EXPIRE", `reads is`, edits{
		{"cluster/propose/tx_dryrun.go", `if !r.missed && i+1 < r.plan.N {`, `if false {`},
	}},
	// Anybody's miss gives all writes a dry run.
	{"costs-warm-writes-run-twice", costs + "rate_limit:_script", `beside: evals is`, edits{
		{"internal/executor/misses.go", `case now < class.penaltyEnd:`, `case true:`},
	}},
	// The look-ahead of a queue ignores the size of its jobs.
	{"costs-large-jobs-are-read-far-ahead", costs + "take_a_job_of_32_KB", `KiB is`, edits{
		{"internal/data/tree/queue.go", `a.bytes += a.disk.Size(key)`, ``},
	}},
	// Neighboring jobs take a read each.
	{"costs-large-jobs-are-read-apart", costs + "take_a_job_of_32_KB", `reads is`, edits{
		{"bitcask/internal/disk/fetch.go", `return next.Segment == e.Segment &&`, `return false &&`},
	}},
	// A short read of a stream fetches all entries that follow.
	{"costs-short-reads-fetch-far-ahead", costs + "XREAD_of_5_entries", `reads is`, edits{
		{"internal/data/tree/ahead.go", `until = w.expected`, `until = t.count`},
	}},
}

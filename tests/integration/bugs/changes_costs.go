package main

const costs = "internal/server TestCostsOfRequests/"

// costChanges make requests dearer without changing a reply.
var costChanges = []change{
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
		{"internal/server/executor/misses.go", `case now < class.penaltyEnd:`, `case true:`},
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

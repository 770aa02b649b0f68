package main

// Pops under default settings.
var popChanges = []change{
	// Only the keys that --redeliver names are protected.
	{"pops-need-a-setting", "internal/server TestKilledNodeLosesNoJobOfPlainWorkers", `[1-9]\d* jobs are lost`, edits{
		{"internal/dispatch/redeliver/pops.go", `!t.cfg.AtMostOnce.Match(key)`, `t.cfg.Patterns.Match(key)`},
	}},
	// A pop from a sorted set leaves no record.
	{"sorted-pops-are-lost", "internal/server TestPopWhoseReplyIsLostLosesNoElement", `ZPOPMIN @" has left`, edits{
		{"command/list_delivery.go", `inPoll || levelOf(tx)`, `true || inPoll || levelOf(tx)`},
	}},
	// A token returns although its holder has given it back to the next leader.
	{"pool-gains-tokens", "internal/server TestPoolNeitherGainsNorLosesATokenWhileNodesAreKilled", `the pool has`, edits{
		{"internal/data/delivery/tokens.go", `listed := t.cfg.Stored(t.Add)`, `listed := true`},
	}},
	// A push leaves its token in the record.
	{"push-ends-no-delivery", "internal/server TestPoolNeitherGainsNorLosesATokenWhileNodesAreKilled", `the pool has`, edits{
		{"command/list_delivery_tokens.go", `if tokens == nil {`, `if true {`},
	}},
	// A token stays unconfirmed as long as a job, and returns after a reset.
	{"token-is-treated-as-a-job", "internal/server TestTokenThatItsClientHasDoesNotReturn", `pool in database 0 has`, edits{
		{"internal/dispatch/redeliver/conn.go", `return c.t.IsJob(list, element)`, `return true`},
	}},
	// Each pop in the second after a pause waits for a probe.
	{"probes-go-on-after-a-pause", "internal/server TestWorkerIsProbedOnlyOnceAfterAPause", `took`, edits{
		{"internal/dispatch/redeliver/absent.go", `c.resumedAt = time.Time{}`, ``},
	}},
}

package main

// Pops under default settings.
var popChanges = []change{
	// Only the keys that --redeliver names are protected.
	{"pops-need-a-setting", "internal/server TestKilledNodeLosesNoJobOfPlainWorkers", `[1-9]\d* jobs are lost`, edits{
		{"internal/dispatch/redeliver/pops.go", `!t.keys.Load().atMostOnce.Match(key)`, `t.keys.Load().jobs.Match(key)`},
	}},
	// A pop from a sorted set leaves no record.
	{"sorted-pops-are-lost", "internal/server TestPopWhoseReplyIsLostLosesNoElement", `ZPOPMIN @" has left`, edits{
		{"internal/command/list_delivery.go", `inPoll || levelOf(tx)`, `true || inPoll || levelOf(tx)`},
	}},
	// A token returns although its holder has given it back to the next leader.
	{"pool-gains-tokens", "internal/server TestPoolNeitherGainsNorLosesATokenWhileNodesAreKilled", `the pool has`, edits{
		{"internal/data/delivery/tokens.go", `listed := t.cfg.Stored(t.Add)`, `listed := true`},
	}},
	// A push leaves its token in the record.
	{"push-ends-no-delivery", "internal/server TestPoolNeitherGainsNorLosesATokenWhileNodesAreKilled", `the pool has`, edits{
		{"internal/command/list_delivery_tokens.go", `if tokens == nil {`, `if true {`},
	}},
	// A token stays unconfirmed as long as a job, and returns after a reset.
	{"token-is-treated-as-a-job", "internal/server TestTokenThatItsClientHasDoesNotReturn", `pool in database 0 has`, edits{
		{"internal/dispatch/redeliver/conn.go", `return c.t.IsJob(list, element)`, `return true`},
	}},
	// A close that a partition has delayed confirms the job of a client that has timed out.
	{"late-close-confirms-a-job", "internal/server TestJobSurvivesAPopThatOutlastsItsClientBehindAProxy", `in database 0 has ""`, edits{
		{"internal/dispatch/redeliver/absent.go", `return t.cutOffAt.After(after) || time.Since(t.contactAt) > contactGap`, `return false`},
	}},
	// Slow disks repeat the last job of each worker that disconnects.
	{"slow-pop-counts-as-a-partition", "internal/server TestSlowDisksRepeatNoJobOfAWorkerThatDisconnects", `queue:a in database 0 has`, edits{
		{"internal/dispatch/redeliver/conn.go", ` && c.t.wasCutOff(c.askedAt)`, ``},
	}},
	// Each pop in the second after a pause waits for a probe.
	{"probes-go-on-after-a-pause", "internal/server TestWorkerIsProbedOnlyOnceAfterAPause", `took`, edits{
		{"internal/dispatch/redeliver/absent.go", `c.resumedAt = time.Time{}`, ``},
	}},
}

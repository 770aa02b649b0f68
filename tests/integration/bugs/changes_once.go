package main

// Late copies of a request with ONCE.
var onceChanges = []change{
	// A wait that ends with nothing leaves its number open, so a late copy takes the next job.
	{"empty-wait-leaves-its-number-open", "internal/server TestLateCopyChangesNothingAfterAnyAnswer", `a late copy of .* BRPOP`, edits{
		{"internal/dispatch/wait_block.go", `c.settleNumbers(calls, replies, mode)`, ``},
	}},
	// The same for a command that does not wait: XREADGROUP without BLOCK, and one beyond a limit.
	{"refusal-leaves-its-number-open", "internal/server TestLateCopyChangesNothingAfterAnyAnswer", `a late copy of .* EVAL`, edits{
		{"internal/dispatch/run_batch.go", `c.settleNumbers(calls, replies, mode)`, ``},
	}},
	// The same after CLIENT UNBLOCK with ERROR.
	{"unblocked-wait-leaves-its-number-open", "internal/server TestUnblockedWorkerLeavesNoCopyThatTakesAJob", `got \[jobs job\]`, edits{
		{"internal/command/call_once.go", `r.Cause() == refusal.Unblocked`, `false`},
	}},
	// A wait answers nil although no leader has settled its number.
	{"nil-without-a-settlement", "internal/dispatch TestWaitWithOnceGetsNoNilIfItsNumberCannotBeSettled", `got \(nil\)`, edits{
		{"internal/dispatch/run_once.go", `case isNil(&answer):`, `case isNil(&answer) || answer.IsErr():`},
	}},
	// A wait answers nil although another copy has taken a job for it.
	{"settlement-drops-the-job", "internal/server TestWorkerGetsTheJobThatItsAbandonedCopyHasTaken", `got nil, want \[jobs job\]`, edits{
		{"internal/dispatch/run_once.go", `return answer.Elems()[0]`, `return reply`},
	}},
	// A copy goes on waiting until the cluster has forgotten that its number was settled.
	{"copy-outwaits-its-receipt", "internal/server TestCopyThatWaitsForEverTakesNoJobWhenItsSlotIsForgotten", `LLEN jobs: got 0`, edits{
		{"internal/dispatch/wait_block.go", `case b.spent():`, `case false:`},
	}},
	// A key that has changed its type during the wait costs the worker its number.
	{"other-type-gets-the-receipt", "internal/server TestWorkerGetsItsJobAlthoughAnotherKeyHasChangedItsType", `got WRONGTYPE`, edits{
		{"internal/dispatch/wait_block.go", `call, _ := b.withoutOtherTypes()`, `call := b.r.call`},
	}},
}

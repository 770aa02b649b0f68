package main

// MULTI ATOMIC, MULTI PREVIEW, and Transact of the SDK.
var transactionChanges = []change{
	// The commands before the one that fails are applied.
	{"rollback-keeps-earlier-commands", "internal/server TestNobodySeesARollbackOrAPreview", `got \[7 new`, edits{
		{"internal/command/call_multi.go", `if failed || b.refusal != nil {`, `if failed { return t.mode == TxAtomic }; if b.refusal != nil {`},
	}},
	// A preview does not check the keys that were read before, so reads show different states.
	{"preview-checks-no-key", "client TestTransactionNeverSeesHalfOfAnother", `has seen \["0 1"\]`, edits{
		{"internal/command/call_multi_preview.go", `t.watched[i].differs(tx.Lookup(t.watched[i].Key))`, `i < 0`},
	}},
	// The same, but only with many watched keys.
	{"preview-trusts-a-newer-key", "internal/server TestManyPreviewsShowOneState", `got \[new\], want nil`, edits{
		{"internal/api/resp/transaction_preview.go", `p.Version > since`, `false`},
	}},
	// The same for a key that a flush has deleted.
	{"preview-trusts-a-flushed-key", "internal/server TestManyPreviewsShowOneState", `got \[nil\], want nil`, edits{
		{"internal/command/call_multi_preview.go", `return append(watched, Watched{Key: keyspace.Level, Index: index, Existed: true})`, `return watched`},
	}},
	// A read misses the transaction's own RENAME or script, which names other keys.
	{"read-misses-an-own-script", "client TestTransactionReadsItsOwnWrites", `, want `, edits{
		{"client/transact_own.go", `all := commands[:w.barrier]`, `all := commands[:0]`},
	}},
}

package main

// The feed, collections, leases and the HTTP port.
var feedChanges = []change{
	// FLUSHALL shares an entry with earlier writes, so watchers never hear of these.
	{"flush-swallows-writes", "cluster/propose TestEveryWriteStaysInTheLog", `the log has .*, want \[a=0\]\[flush\]`, edits{
		{"cluster/propose/tx_operation.go", `tx.op.beginsEntry && !wasEmpty`, `tx.op.beginsEntry && !wasEmpty && false`},
	}},
	// The nodes of a collection that is deleted or replaced stay for ever.
	{"nodes-without-a-head", "cluster/propose TestOneHeadReachesEachNodeAfterAnyCommands", `<nil> \[`, edits{
		{"cluster/propose/tx_collections.go", `if kind&keyspace.HasNodes == 0 {`, `if true {`},
	}},
	// A read of a collection sees some nodes before a write, and some after it.
	{"collection-at-two-snapshots", "cluster/propose TestReadOfACollectionSeesOneSnapshot", `the read answered`, edits{
		{"cluster/propose/tx_read.go", `tx.pin = tx.store.Pin()`, `return`},
	}},
	// A value that is set and renewed in one transaction never reaches the log as an event.
	{"renewal-hides-a-value", "cluster/propose TestRenewedStringStaysOneRecordWhereABodyWouldDoHarm", `the log would not have the value`, edits{
		{"cluster/propose/tx_pieces.go", `e.write == l.overlay.write || !e.renews {`, `!e.renews {`},
	}},
	// A watcher that lags gets renewals without a value.
	{"renewal-without-a-value", "tests/integration TestWatcherOfARenewedStringGetsEachValueAndNoEmptyEvent", `set s <`, edits{
		{"internal/data/feed/read.go", `renewal && e.Value == nil {`, `renewal && false {`},
	}},
	// GETRANGE returns bytes that were damaged after its first read.
	{"part-is-not-checked", "bitcask/engine TestPartOfALongValueReadsABlockAndChecksIt", `a damaged part gives`, edits{
		{"bitcask/internal/disk/parts.go", `if intact(blocks, sums[start/blockBytes:]) {`, `if true {`},
	}},
	// A new leader ends leases that their holders could not renew during the election.
	{"leases-end-with-an-election", "cluster/propose TestLeaseEndsInOneEntryAndNotRightAfterAnElection", `before its holder could renew it`, edits{
		{"cluster/propose/expiry_leases.go", `if fresh {`, `if fresh && false {`},
	}},
	// A page of another site reads and writes through its visitor's browser.
	{"other-sites-get-in", "internal/api/web TestWhoGetsIn", `a page of another site: 200`, edits{
		{"internal/api/web/admit.go", `case fromOtherSite(r):`, `case fromOtherSite(r) && false:`},
	}},
}

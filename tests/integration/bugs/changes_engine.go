package main

// Transactions and cursors of the embedded engine.
var engineChanges = []change{
	// A read of the store inside an Update misses the entries that wait for their sync.
	{"update-reads-an-outdated-store", "bitcask/engine TestUpdateLosesNoIncrementThatItReadsThroughTheStore", `five increments give`, edits{
		{"bitcask/engine/tx_update.go", `s.updates.earlier.Store(s.log.lastLocked())`, ``},
	}},
	// A transaction that keeps an expiry moves it by the time that its function takes.
	{"slow-transaction-moves-an-expiry", "bitcask/engine TestTransactionKeepsAnExpiryHoweverLongItTakes", `brief has`, edits{
		{"bitcask/engine/tx.go", `expiryAfter(tx.now, ttl)`, `expiryAfter(tx.store.Now(), ttl)`},
	}},
	// The cursor of a View misses the keys that were deleted since the View began.
	{"cursor-ignores-the-history", "bitcask/engine TestCursorsAgreeWithASortedMap", `the View of entry`, edits{
		{"bitcask/engine/read_page.go", `pg.addHistory(pin.history, bound, back, n)`, ``},
	}},
	// The cursor of an Update misses the entries that wait for their sync.
	{"cursor-ignores-pending-keys", "bitcask/engine TestUpdatesShareASyncAndSeeWhatWaitsForIt", `an Update sees`, edits{
		{"bitcask/engine/tx_cursor.go", `tx.overlay.ReplaceOrInsert(string(r.Key))`, ``},
	}},
	// A View that ends drops old values that an older View still reads.
	{"older-view-inherits-nothing", "bitcask/engine TestOpenViewsKeepEachOldValueOnce", `old values are kept`, edits{
		{"bitcask/engine/read_history.go", `slices.DeleteFunc(values, h.giveToPin)`, `values`},
	}},
	// A loop that could not read a value passes for complete.
	{"loop-hides-a-failed-read", "bitcask/engine TestFailedReadInALoopFailsTheTransaction", `Update returned`, edits{
		{"bitcask/engine/tx_loops.go", `_ = tx.failLocked(err)`, ``},
	}},
}

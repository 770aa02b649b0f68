package main

// Streams, and moving from Redis.
var streamChanges = []change{
	// XREADGROUP delivers from its first streams although its reply is refused.
	{"refused-reply-delivers", "internal/command TestTooLongAReplyDeliversNothing", `entries are pending`, edits{
		{"internal/command/stream_read.go", `if entries := g.deliverNew(&r, &size); len(entries) > 0 {`, `if entries := g.deliverNew(&r, &size); len(entries) > 0 {
				g.saveIfChanged()`},
	}},
	// A claimed entry stays with its old consumer too.
	{"claim-keeps-old-owner", "internal/command TestGroupsAgreeWithAModel", `step \d+: `, edits{
		{"internal/command/stream_tree.go", `if p.ownerNumber != 0 {`, `if p.ownerNumber < 0 {`},
	}},
	// A small payload makes the leader unpack hundreds of megabytes.
	{"payload-unpacks-freely", "internal/data/rdb TestSmallPayloadAllocatesLittle", `one long string`, edits{
		{"internal/data/rdb/collection.go", `if n > uint64(d.maxBytes-d.unpacked) {`, `if false {`},
	}},
	// A collection that is replaced in Redis while it is copied arrives as its first part.
	{"import-publishes-a-part", "cmd/internal/redismove TestPartOfAReplacedKeyIsNotImported", `a part of the list`, edits{
		{"cmd/internal/redismove/import.go", `case err != nil || kind == k.kind:`, `case err != nil || kind != nil:`},
	}},
	// A blocking pop of the SDK hangs up when its context ends, and the element is lost.
	{"pop-hangs-up", "client TestPopReturnsWhatTheNodeTookAfterTheContextEnded", `context canceled`, edits{
		{"client/operation.go", `o.beginPop(requests)`, ``},
	}},
}

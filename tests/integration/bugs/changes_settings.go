package main

// The settings that the cluster stores.
var settingChanges = []change{
	// CONFIG SET answers OK, and stores nothing.
	{"setting-is-not-stored", simulation, `settings`, edits{
		{"internal/server/policy/store.go", `e.commands = values`, `e.commands = nil`},
	}},
	// A new node answers for a Redis mode that it does not know.
	{"new-node-guesses-the-mode", "internal/server TestNewNodeTellsNoWrongRedisModeBeforeItHasJoined", `cluster support disabled`, edits{
		{"internal/server/policy.go", `ModeUnknown: v.RedisMode == ""`, `ModeUnknown: false`},
	}},
}

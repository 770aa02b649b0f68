package main

// Clients and users.
var clientChanges = []change{
	// The SDK asks nodes of any cluster, so keys of a recovered cluster seem to be missing.
	{"client-mixes-clusters", "client TestKeyIsNotReportedMissingByAnotherCluster", `client: the key does not exist`, edits{
		{"client/topology.go", `if t.cluster != v.cluster {`, `if false {`},
	}},
	// A node that has just started checks clients against the users that it knew when it stopped.
	{"users-of-yesterday", "internal/dispatch TestRestartedNodeLetsNobodyInByOldUsers", `got .*OK`, edits{
		{"internal/dispatch/login.go", `if !c.d.backend.UsersKnown(c.port) {`, `if false {`},
	}},
	// A script may do more than the user who runs it.
	{"scripts-may-do-everything", "tests/integration TestUsersCountOnAllNodes", `script with another key`, edits{
		{"internal/dispatch/login.go", `Limited: limited`, `Limited: limited && false`},
	}},
	// FLUSHALL deletes the users too, and with them all passwords.
	{"flushall-deletes-users", "tests/integration TestUsersCountOnAllNodes", `after a restart`, edits{
		{"command/key.go", `kept[i] = value`, `if string(key) != string(UsersKey) {
			kept[i] = value
		}`},
	}},
}

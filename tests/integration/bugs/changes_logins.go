package main

// The password in a node's settings, and etcd's logins.
var loginChanges = []change{
	// A password file counts only in a cluster without users.
	{"edited-password-is-ignored", "internal/server TestEditedPasswordTakesEffectAtTheNextStart", `the password must be "new"`, edits{
		{"internal/server/accounts/given.go", `newEdit := g.edited && !users.WasGiven(g.password)`, `newEdit := false`},
	}},
	// A node that has just started takes logins before it has stored its new password.
	{"old-password-outlives-the-start", "internal/server TestEditedPasswordTakesEffectAtTheNextStart", `the password must be "new"`, edits{
		{"internal/server/accounts/given.go", `a.storing.Store(g.stale)`, ``},
	}},
	// A node with an empty directory and an old file brings a revoked password back.
	{"new-node-stores-its-old-password", "internal/server TestStartBringsNoRevokedPasswordBack", `the password must be "other"`, edits{
		{"internal/server/accounts/given.go", `g.edited = g.remembered && !onlyPassword`, `g.edited = !g.remembered || !onlyPassword`},
	}},
	// A start repeats an edit that ACL SETUSER had applied already, and undoes a later ACL SETUSER.
	{"edit-is-repeated", "internal/server TestEditThatIsInEffectIsNotRepeatedAfterALaterChange", `the password must be "other"`, edits{
		{"internal/server/ignored.go", `if w.waits && w.accepted {`, `if false {`},
	}},
	// A node that was down repeats an edit, and undoes a later ACL SETUSER.
	{"late-node-repeats-an-edit", "internal/server TestNodeThatWasDownDuringAnEditBringsNoRevokedPasswordBack", `the password must be "other"`, edits{
		{"internal/server/accounts/given.go", `newEdit := g.edited && !users.WasGiven(g.password)`, `newEdit := g.edited`},
	}},
	// --reset-default-user acts at each start.
	{"reset-is-repeated", "internal/server TestForgottenResetUndoesNoLaterChange", `the password must be "new"`, edits{
		{"internal/server/accounts/given.go", `g.resetDue = reset && (g.edited || !hasReset)`, `g.resetDue = reset`},
	}},
	// etcd's "auth enable" leaves the user default open.
	{"auth-enable-leaves-default-open", "internal/server TestEtcdsAuthEnableShutsTheRedisPortToo", `the password must be "old"`, edits{
		{"internal/command/acl/acl.go", `u.guardDefault()`, ``},
	}},
}

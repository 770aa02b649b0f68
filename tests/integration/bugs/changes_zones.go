package main

const placement = "cluster/internal/placement/placement.go"

// Zones.
var zoneChanges = []change{
	// A zone keeps the majority although a standby runs in another one.
	{"votes-stay-in-one-zone", "cluster TestClusterOutlivesTheZoneThatHadTwoVotes", `want voters in abc`, edits{
		{placement, `if now.lopsided() {`, `if false {`},
	}},
	// Two standbys become voters, and give their zone the majority.
	{"pair-makes-a-zone-vital", "cluster/internal/placement TestNoStepOfItsOwnCostsTheClusterAnything", `needs a zone that it did not need`, edits{
		{placement, `[]plan{resized, now, now.trim()}`, `[]plan{resized}`},
	}},
	// A vote that moves is taken away before it is given.
	{"vote-moves-backwards", "cluster/internal/placement TestNoStepOfItsOwnCostsTheClusterAnything", `can lose fewer nodes`, edits{
		{placement, `now.placeable().promote().demote().steps`, `now.placeable().demote().promote().steps`},
	}},
	// A standby without a zone keeps every vote where it is.
	{"unknown-zone-blocks-moves", "cluster/internal/placement TestWhoVotesInTheEnd", `nor does an unknown zone`, edits{
		{placement, `m.Voter || m.Zone != ""`, `true`},
	}},
	// Vote after vote moves to nodes that have only just started.
	{"votes-move-to-newcomers", "cluster TestShortLivedZonesDoNotStopTheCluster", `nobody leads|zones_test.go:\d+: `, edits{
		{placement, `if now.count(Steady) < now.voters() {`, `if false {`},
	}},
	// All founders vote, wherever they stand.
	{"founders-ignore-zones", "cluster TestFoundersGiveNoZoneAMajority", `has members`, edits{
		{"cluster/member_bootstrap.go", `, Standbys: b.standbysAmong(fresh)`, ``},
	}},
	// Founders go on without most of their voters, and can never elect a leader.
	{"founded-without-voters", "cluster TestFoundingNeedsMostOfItsVoters", `two of the three voters`, edits{
		{"cluster/member_bootstrap.go", `len(set.Members)-len(set.Standbys)`, `len(set.Members)`},
	}},
	// A node of the preferred zone leads as soon as it has started.
	{"preferred-at-once", "cluster TestLeaderReturnsToThePreferredZone", `before it has been healthy`, edits{
		{"cluster/leader_preference.go", `time.Since(is.since) < m.steadyTime() || m.pausing(id) || `, ``},
	}},
	// The leadership goes back and forth for ever.
	{"preference-flaps", "cluster TestPreferenceDoesNotFlap", `has become the leader \d+ times`, edits{
		{"cluster/leader_preference.go", ` || m.pausing(id)`, ``},
	}},
	// FLUSHALL deletes the preference.
	{"flush-drops-the-preference", "tests/integration TestDisasterRecoveryAtASecondSite", `preferred`, edits{
		{"internal/command/key.go", `kept[i] = value`, `if string(key) != string(keyspace.PreferredZone) { kept[i] = value }`},
	}},
}

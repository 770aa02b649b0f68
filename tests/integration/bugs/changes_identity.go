package main

// Whose data a node has.
var identityChanges = []change{
	// A node starts even if its log, its votes or its snapshot are missing.
	{"start-without-checks", "cluster/datadir TestStartCheckRefusesWhatWasLost", `they were lost`, edits{
		{"cluster/datadir/startcheck.go", `case st.started && !st.hasData():`, `case true:
			return nil
		case st.started && !st.hasData():`},
	}},
	// A node that lost its disk keeps its id, and the vote that an old configuration gives it.
	{"wiped-node-comes-back", "cluster TestWipedNodeTakesItsPlaceOnceTheOldOneIsRemoved", `says|the wiped node takes part`, edits{
		{"cluster/datadir/identity.go", `return name + "~" + strings.ToLower(rand.Text()[:random])`, `return name`},
	}},
	// A damaged node stops when a majority answers, even if the nodes of that majority are damaged
	// too.
	{"damaged-nodes-rely-on-each-other", "cluster TestOneDamagedValueOnEachOfTwoNodesStopsNeither", `stopped: bitcask: corrupt`, edits{
		{"cluster/heal.go", `if c.checkSuccessor(id, 0, needed) == nil && c.answers[id].Impaired == "" {`, `if _, answers := c.answers[id]; answers {`},
	}},
	// Nobody compares the digests of two logs.
	{"logs-may-differ", "cluster TestNodeWhoseLogDiffersStops", `the node whose log differs goes on`, edits{
		{"cluster/heal_divergence.go", `err = v.logs.CheckEntries(req.PrevLogTerm, req.Entries)`, ``},
	}},
	// A node accepts a snapshot from a log that lacks entries which this node knows to be
	// committed.
	{"snapshot-of-another-log", "cluster TestNodeWhoseLogDiffersStopsWhenTheOthersHaveNoLogLeft", `the node whose log differs goes on`, edits{
		{"fsm/snapshots.go", `logs.checkSnapshot)`, `func([]byte) error { return nil })`},
	}},
	// A node that runs from an old copy asks only the voters that it knows itself.
	{"old-copy-asks-once", "cluster TestOldCopyFindsAVoterThatHasMoved", `it has heard from`, edits{
		{"cluster/heal_elections.go", `range []bool{false, true}`, `range []bool{false}`},
	}},
	// A node that runs from an old copy votes before it knows whom to ask.
	{"old-copy-votes-before-gossip", "cluster TestRollbackLosesNoWriteIfTheElectionComesBeforeGossip", `lacks an acknowledged write`, edits{
		{"cluster/heal_elections.go", `return s.putOff(candidate)`, `return false`},
	}},
	// After a restart, a voter never votes for a candidate that it cannot call.
	{"candidate-is-sought-for-ever", "cluster TestMajorityElectsALeaderThatAVoterCannotFind", `nobody leads`, edits{
		{"cluster/heal_elections.go", `c.of[id] = w`, ``},
	}},
	// Members look for a seed too late to keep it from founding a second cluster.
	{"lost-seed-is-sought-late", "cluster/internal/gossip TestSeedWithoutItsVolumeIsFoundBeforeItFoundsASecondCluster", `knows no cluster`, edits{
		{"cluster/internal/gossip/join.go", ` || g.missesAny(seeds)`, ``},
	}},
	// Two processes run from copies of one directory.
	{"copies-run-on", "tests/integration TestCopyOfANodeStops", `the copy ends with code`, edits{
		{"cluster/heal_copies.go", `case order > 0 || startedFirst:`, `case false && order > 0 && startedFirst:`},
	}},
	// Of two copies of a node, the one that has applied more continues, not the one that has
	// acknowledged more.
	{"copy-with-less-goes-on", "cluster TestNodeWithAnUnconfirmedWriteDoesNotYieldToItsCopy", `it stops`, edits{
		{"cluster/heal_copies.go", `if g.logs.GetLog(g.store.LastIndex(), &last) == nil {`, `if false {`},
	}},
	// A node starts with the votes of another one.
	{"swapped-data", "cluster TestSwappedDataIsRefused", `of the other`, edits{
		{"cluster/group.go", `datadir.ClaimVotes(g.stable, dir, g.nodeID)`, `error(nil)`},
	}},
	// A node starts with the log of another one.
	{"log-of-another-node", "cluster TestSwappedDataIsRefused", `cask of the other`, edits{
		{"cluster/group.go", `datadir.ClaimLog(g.stable, dir, g.store)`, `error(nil)`},
	}},
}

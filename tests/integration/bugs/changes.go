package main

import "slices"

// changes lists the safeguards that "make bugs" switches off, and the tests that must notice. The
// comment of each entry says what happens without the safeguard. Issue numbers belong to systems
// that had the bug.
var changes = slices.Concat(
	engineChanges,
	raftChanges,
	sizeChanges,
	leaderChanges,
	failoverChanges,
	replicationChanges,
	readChanges,
	costChanges,
	writeChanges,
	diskChanges,
	logChanges,
	identityChanges,
	memberChanges,
	zoneChanges,
	distanceChanges,
	slowChanges,
	overloadChanges,
	healChanges,
	clientChanges,
	pubsubChanges,
	streamChanges,
	followerChanges,
	onceChanges,
	transactionChanges,
	feedChanges,
	etcdChanges,
	heldChanges,
	popChanges,
	longChanges,
	checkerChanges,
	focusedChanges,
	absenceChanges,
	loginChanges,
	settingChanges,
)

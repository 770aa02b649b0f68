// The skip of log indexes after a readmission: ../heal_skip.go.
//
// Restored volumes lack entries whose indexes clients have seen. So before a leader serves, it
// commits a skip entry. A node that learns of this commit drops its log, and saves its data as a
// snapshot at a much higher index and term: the landing. Entries after a skip entry are void.
//
// Promises, by the names of their violations:
//   reused-number  No leader serves at an index that a lost history has reached.
//   lost-write     Each leader has all that was acknowledged since the restore, and all that the
//                  restored disks had of it.
//   two-histories  Of what two nodes have applied, one contains the other.
//   no-leader      If no node has a skip to finish, any two nodes can elect one of them, as far as
//                  their logs go.
//
// An election is one step, and so is the readmission, which healing.pml checks. A follower copies
// the whole log. A crash only ends a leadership, because the landing is one write. The clock is right.
//
// Settings:
//   N        The number of voters: 3.
//   ENTRIES  How many entries follow the first one. An election takes one, and a skip two.
//   GAP      The number of skipped terms. With 0, the elections before a commit have outrun it.
//   AGAIN    All nodes get a snapshot at any moment, and two or three are restored once more.
//            To save states, no leader fails before that.
#include "common.pml"

mtype = {
	ask_voters,   // a leader skips if any of its voters was readmitted, not only if it was itself
	fresh_skip,   // only a skip from the readmission's term or later counts
	halt,         // a node applies nothing after a skip entry
	learn_commit, // a node asks the others whether its skip entry is committed
	has_applied   // a candidate with a higher last term must have the voter's last applied entry
};

#ifndef GAP
#define GAP 8
#endif
#define CLOCK_STEP 16 // more indexes than a history can use between two skips

// Entries are numbered in the order in which they are made. A log is the number of its last entry.
// The landing of skip entry e is e + 1.
byte entries, clock = CLOCK_STEP;
byte termOf[ENTRIES + 1] = 1, indexOf[ENTRIES + 1];
short prefix[ENTRIES + 1] = ONE(0); // the set of entries up to this one
short skips, acknowledged = ONE(0);
byte reached = CLOCK_STEP - 1, lostUpTo = CLOCK_STEP - 1; // the highest indexes: ever, and before the restore

typedef Disk { byte term = 2, log, applied, due }; // due is the term of a readmission, or 0
Disk disk[N], snapshot[N];
byte floor;
bool snapshotted, restoredAgain;

byte leaders, serving;
byte acks[N];  // who has stored a leader's last entry, until it is committed
byte heard[N]; // the highest due of a leader's voters

byte i, e, t; // scratch: 0 between steps, so that they add no states

#define LOG(n)         disk[n].log
#define APPLIED(n)     disk[n].applied
#define CONTAINS(n, x) HAS(prefix[LOG(n)], x)
#define LATER(x, y)    (termOf[x] > termOf[y] || (termOf[x] == termOf[y] && indexOf[x] > indexOf[y]))
#define FORKED(x, y)   (!HAS(prefix[x], y) && !HAS(prefix[y], x))
// The skip entries up to entry x that no landing follows.
#define OPEN_SKIPS(x)  (prefix[x] & skips & ~(prefix[x] >> 1))
#define HALTED(n)      (OPEN_SKIPS(APPLIED(n)) != 0)

inline stepDown(n) {
	REMOVE(leaders, n);
	REMOVE(serving, n);
	acks[n] = 0; heard[n] = 0
}

inline append() {
	entries++;
	prefix[entries] = prefix[LOG(me)] | ONE(entries);
	termOf[entries] = disk[me].term;
	indexOf[entries] = indexOf[LOG(me)] + 1;
	LOG(me) = entries;
	acks[me] = ONE(me);
	printf("%d appends entry %d: term %d, index %d\n", me, entries, termOf[entries], indexOf[entries])
}

// skipper.ApplyBatch
inline applyUpTo(x) {
	e = x;
	for (i : 1 .. entries) { WHEN(HAS(OPEN_SKIPS(x), i) && ON(halt)) e = i END };
	APPLIED(me) = MAX(APPLIED(me), e);
	for (i : 0 .. N - 1) { PROMISE(!FORKED(APPLIED(me), APPLIED(i)), "two-histories") };
	i = 0; e = 0
}

// ---- Raft

#define LACKS_APPLIED(c, v) (termOf[LOG(c)] > termOf[LOG(v)] && !CONTAINS(c, APPLIED(v)))
#define GRANTS(v, c) (!LATER(LOG(v), LOG(c)) && !(ON(has_applied) && LACKS_APPLIED(c, v)))

#ifdef AGAIN
#define CAMPAIGNS(v) (entries < ENTRIES && (restoredAgain || (me == 2 && v == 0 && entries % 3 == 0 && entries < 4)))
#else
#define CAMPAIGNS(v) (entries < ENTRIES)
#endif

// The candidate has heard of the term of node n.
inline electAfter(v, n) { d_step {
	v != me && CAMPAIGNS(v) && GRANTS(v, me) && !LATER(floor, LOG(me)) ->
	t = MAX(MAX(disk[me].term, disk[v].term), disk[n].term) + 1;
	printf("%d is elected by %d in term %d\n", me, v, t);
	PROMISE(SUBSET(acknowledged, prefix[LOG(me)]), "lost-write");
	stepDown(me);
	stepDown(v);
	disk[me].term = t; disk[v].term = t;
	heard[me] = MAX(disk[me].due, (ON(ask_voters) -> disk[v].due : 0));
	ADD(leaders, me);
	append();
	t = 0
} }

inline elect(v) { if :: electAfter(v, v) :: electAfter(v, (6 - me - v) % 3) fi }

// A node that lacks the leader's landing gets it as a snapshot.
inline replicate(l) { d_step {
	l != me && HAS(leaders, l) && disk[l].term >= disk[me].term && CONTAINS(l, APPLIED(me)) ->
	stepDown(me);
	disk[me].term = disk[l].term;
	LOG(me) = LOG(l);
	WHEN(acks[l]) ADD(acks[l], me) END;
	printf("%d stores entry %d from %d\n", me, LOG(me), l);
	applyUpTo(APPLIED(l));
	WHEN(HAS(serving, l)) disk[me].due = 0 END
} }

inline commit() { d_step {
	MAJORITY(acks[me], ALL) ->
	printf("%d commits entry %d\n", me, LOG(me));
	acks[me] = 0;
	applyUpTo(LOG(me))
} }

// ---- The skip

// raftInstance.skipIfDue
inline establish() { d_step {
	HAS(leaders & ~serving, me) && APPLIED(me) == LOG(me) && !HAS(skips, LOG(me)) ->
	for (i : 1 .. entries) {
		WHEN(HAS(prefix[LOG(me)] & skips, i)) t = (ON(fresh_skip) -> termOf[i] : 255) END
	};
	if
	:: t >= heard[me] ->
		printf("%d serves from index %d on\n", me, indexOf[LOG(me)] + 1);
		PROMISE(indexOf[LOG(me)] >= lostUpTo, "reused-number");
		ADD(serving, me);
		disk[me].due = 0;
		reached = MAX(reached, indexOf[LOG(me)] + 2);
		acknowledged = acknowledged | prefix[LOG(me)]
	:: t < heard[me] && entries + 2 <= ENTRIES ->
		append();
		ADD(skips, entries);
		entries++;
		prefix[entries] = prefix[LOG(me)] | ONE(entries);
		termOf[entries] = disk[me].term + GAP;
		indexOf[entries] = clock;
		clock = clock + CLOCK_STEP
	:: else
	fi;
	i = 0; t = 0
} }

// Group.finishSkip
inline land() { d_step {
	HAS(skips, APPLIED(me)) ->
	printf("%d lands after entry %d\n", me, APPLIED(me));
	APPLIED(me)++;
	LOG(me) = APPLIED(me);
	disk[me].term = MAX(disk[me].term, termOf[LOG(me)]);
	stepDown(me)
} }

// Node.reconcileSkip
#define LEARNS(n, from) (ON(learn_commit) && !HALTED(n) && (OPEN_SKIPS(LOG(n)) & prefix[APPLIED(from)]))

inline learn(from) { d_step {
	LEARNS(me, from) ->
	printf("%d hears from %d that its skip entry is committed\n", me, from);
	applyUpTo(LOG(me))
} }

#define MOVES(a, b) (HALTED(a) || LEARNS(a, b) || GRANTS(b, a))

inline checkElectable(v) { d_step {
	GAP > 0 && v != me && !MOVES(me, v) && !MOVES(v, me) ->
	PROMISE(false, "no-leader")
} }

// ---- The operator

inline copyDisk(to, from) {
	to.term = from.term; to.log = from.log; to.applied = from.applied; to.due = from.due
}

inline takeSnapshots() { d_step {
	me == 0 && !snapshotted && !restoredAgain ->
	printf("the snapshots are taken\n");
	snapshotted = true;
	for (i : 0 .. N - 1) { copyDisk(snapshot[i], disk[i]) };
	i = 0
} }

// The survey chooses the latest log, and readmits nobody unless that log contains all applied entries.
inline restore(set) { d_step {
	me == 0 && snapshotted && serving ->
	printf("the nodes of set %d are restored and readmitted\n", set);
	restoredAgain = true;
	snapshotted = false;
	for (i : 0 .. N - 1) {
		WHEN(HAS(set, i)) copyDisk(disk[i], snapshot[i]) END;
		snapshot[i].term = 0; snapshot[i].log = 0; snapshot[i].applied = 0; snapshot[i].due = 0;
		stepDown(i);
		t = MAX(t, disk[i].term + 1);
		WHEN(LATER(LOG(i), floor)) floor = LOG(i) END
	};
	for (i : 0 .. N - 1) {
		WHEN(HAS(set, i)) disk[i].term = t; disk[i].due = t END;
		WHEN(!HAS(prefix[floor], APPLIED(i))) entries = ENTRIES END
	};
	acknowledged = acknowledged & prefix[floor];
	lostUpTo = reached;
	i = 0; t = 0
} }

bool started;

// Node 2 was not restored. It may lack what the other two have forgotten.
inline start() { d_step {
	!started ->
	started = true;
	disk[0].due = 2; disk[1].due = 2
} }

active [N] proctype node() {
	if :: me == 0 -> start() :: me != 0 && started fi;
	do
	:: EACH(elect)
	:: EACH(replicate)
	:: commit()
	:: establish()
	:: land()
	:: EACH(learn)
	:: EACH(checkElectable)
#ifdef AGAIN
	:: takeSnapshots()
	:: restore(3)
	:: restore(ALL)
#endif
	od
}

// Data directories that are set back: ../heal*.go and ../internal/triage.
//
// Nodes remember each other's last applied entry, the watermark. A restored node is quarantined
// when it hears a watermark beyond its log, or at once if the restore is declared. If too few
// voters are left, a survey readmits it. An unnoticed rollback begins a second history, and a node
// that returns with the old one becomes the last copy. If a read replica has the newest log, a
// quarantined voter copies that log before anybody is readmitted.
//
// Promises, by the names of their violations:
//   lost-write       No majority goes on without an acknowledged entry that some disk has (I20).
//                    The exception is an unnoticed rollback: the majority includes a restored node,
//                    and none of its members has a watermark from after that node's snapshot.
//   stuck-survey     A survey never waits only for a last copy. Nor does it wait for a chosen node
//                    that differs from the majority and has not been told so. After declared restores,
//                    it never waits only for the writes of a read replica.
//   false-fork       No watermark of a node's own history seems abandoned to it. Otherwise the node
//                    could ignore evidence, and so widen the exception of lost-write.
//   old-quarantine   A superseded watermark quarantines no node of the majority. An entry is
//                    superseded once a majority has applied another history up to a later time.
//   old-leader       That majority elects no node whose own watermark is superseded, and is ahead
//                    of theirs by term and index. Nor one whose log ends with a superseded entry of
//                    a higher term than theirs.
//
// An election, a survey and an exchange of watermarks are one step each. A follower copies the
// whole log. Watermarks are saved as soon as they are heard. The voters never change, so a node
// that heals under a new id counts as down for good.
//
// Settings:
//   N         The number of voters: 3 or 5. The last one leads at first. Five voters make only one
//             write, and then one election after the restore.
//   REPLICA   Node 0 is a read replica or a standby, and counts in N, which may be 2, 3 or 4.
//             It needs DECLARED. To save states, the nodes do without watermarks.
//   R         The nodes below R get a snapshot and are restored to it, once each, at any times.
//   ENTRIES   How many entries follow the first one. Each election takes one.
//   CLOCK     How entries get their times: see below.
//   DECLARED  Each restore is declared (raftcask cask mark-restored).
//   STRICT    lost-write allows no exception.
//   LOADING   Node 1 restarts with the restored node, and loads its keys. Assume that its saved
//             watermarks arrive in time. Then they count for lost-write, in any majority.
//   TIMELY    Assume that all nodes answer raftInstance.laterLogs in time, unless they are loading,
//             and that deposed leaders have stepped down before the restore.
//   PAUSED    Drop the second assumption of TIMELY.
//   RETURN    Go on after an unnoticed rollback. The snapshot is taken at the start.
//   ANY_LOG   old-leader covers each node whose log ends with a superseded entry.
#include "common.pml"

mtype = {
	meet_voter,       // a candidate exchanges watermarks with each voter
	meet_again,       // and then again with the earlier voters, however recent its last leader is
	meet_follower,    // two nodes exchange watermarks before they replicate on a new connection
	later_logs,       // a node that has just started elects nobody while a voter has a later log
	tell_saved,       // a loading node sends its saved watermarks
	declaration,      // a declared restore begins in quarantine
	all_answer,       // a readmission needs an answer from every member
	floor,            // a readmitted node elects no candidate that is behind the chosen log
	new_term,         // a readmitted node moves to a term above all that anybody remembers
	copy_log,         // a quarantined voter copies the log of a read replica that is ahead
	copy_first,       // nobody is readmitted before a voter has all of that log
	outvote,          // a readmission does not wait for the writes of a last copy
	tell_chosen,      // a survey tells the chosen node if its log differs
	ignore_abandoned, // a node ignores the watermarks of an abandoned history
	refuse_abandoned, // Meet fails if the own watermark of either node is abandoned
	has_applied,      // a candidate with a higher last term must have the voter's last applied entry
	same_history,     // a leader overrules another history only if a majority accepts its log
	strictly_older,   // equal times do not make a watermark abandoned
	monotonic_time    // the time never falls along one log
};

// The values of CLOCK give the leader's clock when it makes entry e.
#define EXACT(e)    e
#define COARSE(e)   (e / 2) // some entries share a time
#define NONE(e)     0       // watermarks have no times, as in older releases
#define BACKWARD(e) (9 - e) // the later history seems to be the earlier one
#ifndef CLOCK
#define CLOCK EXACT
#endif

#ifdef REPLICA
#define VOTERS (ALL & ~ONE(0))
#else
#define VOTERS ALL
#endif
#define VOTES(n) HAS(VOTERS, n)

// Entries are numbered in the order in which they are made, in whichever history. A log or a
// watermark is the number of its last entry. A rank orders entries by term and index.
#define RANK(term, index) (8 * (term) + (index))
#define TERM(e)           (rank[e] / 8)
#define INDEX(e)          (rank[e] % 8)
byte entries;
byte rank[ENTRIES + 1] = RANK(1, 0), loggedAt[ENTRIES + 1];
byte prefix[ENTRIES + 1] = ONE(0); // the set of entries up to this one
byte acknowledged = ONE(0);

typedef Disk { byte term = 1, log, applied, watermark[R] };
Disk disk[N], snapshot[R], blank;

byte leaders = ONE(N - 1);
byte acks[N]; // who has stored a leader's last entry, until it is committed

#ifdef RETURN
byte snapshotted = ONE(0);
#else
byte snapshotted;
#endif
byte restored, quarantined, lastCopies, loading;
byte justStarted; // restored, and not caught up since
byte found[R];    // watermarks.found: the rank of the restored log
byte unmet[R];    // the nodes that have had no connection to it since the restore
byte readmitTerm[N], readmitFloor[N];
bool diverged;    // a node has noted that two logs differ, and tells the voters by asking them

// Only the promises use these two.
byte remembers[R]; // the nodes that have a watermark from after the snapshot
bool unnoticed;

byte i, j, set, chosen, firstVoter; // scratch: 0 between steps, so that they add no states

#define APPLIED(n)      disk[n].applied
#define LOG_END(n)      rank[disk[n].log]
#define CONTAINS(n, e)  HAS(prefix[disk[n].log], e)
#define FORKED(e, f)    (!HAS(prefix[e], f) && !HAS(prefix[f], e))
#define DIFFER(a, b)    FORKED(APPLIED(a), APPLIED(b))
#define TAKES_PART(n)   (!HAS(quarantined | lastCopies | loading, n))
#define ON_PROBATION(n) (TERM(APPLIED(n)) < readmitTerm[n])

// Only three voters get as far as two histories. PEER1 and PEER2 are the other two.
#define PEER1(n)         ((n + 1) % 3)
#define PEER2(n)         ((n + 2) % 3)
#define OUTVOTED(n)      (DIFFER(n, PEER1(n)) && DIFFER(n, PEER2(n)) && !DIFFER(PEER1(n), PEER2(n)))
#define SUPERSEDES(n, e) (FORKED(APPLIED(n), e) && loggedAt[APPLIED(n)] > loggedAt[e])
#ifdef REPLICA
#define SUPERSEDED(e)    false
#else
#define SUPERSEDED(e)    (SUPERSEDES(0, e) + SUPERSEDES(1, e) + SUPERSEDES(2, e) >= 2)
#endif

inline stepDown(n) {
	REMOVE(leaders, n);
	acks[n] = 0
}

// ---- Watermarks

// Time never falls along one log. So an entry that is ahead of what node n has applied, but older,
// is of another history (watermark.Entry.Abandons).
#define OLDER(e, f) (ON(strictly_older) -> loggedAt[e] < loggedAt[f] : loggedAt[e] <= loggedAt[f])
#define ABANDONED(e, n) (rank[e] > rank[APPLIED(n)] && OLDER(e, APPLIED(n)))
#define IGNORES(n, e)   (ON(ignore_abandoned) && ABANDONED(e, n))
#define REFUSE(a, b) \
	(ON(refuse_abandoned) && (ABANDONED(APPLIED(a), b) || ABANDONED(APPLIED(b), a)))
#define FALSE_FORK(e, n) (ABANDONED(e, n) && !FORKED(e, APPLIED(n)))

inline remember(n, owner, e) {
	WHEN(rank[e] > rank[disk[n].watermark[owner]] && !IGNORES(n, e))
		disk[n].watermark[owner] = e
	END
}

// quarantine.noteRollback. A readmission covers all watermarks of earlier terms.
inline checkOwn(n, e) {
	WHEN(TAKES_PART(n) && rank[e] > MAX(found[n], rank[APPLIED(n)]) &&
	     TERM(e) >= readmitTerm[n] && !IGNORES(n, e))
		printf("%d is quarantined by a watermark at entry %d\n", n, e);
		PROMISE(!(SUPERSEDED(e) && SUPERSEDES(n, e)), "old-quarantine");
		ADD(quarantined, n);
		stepDown(n)
	END
}

// To save states, nodes keep only the watermarks that can reveal a restore.
#define WILL_FORGET(n) (HAS(snapshotted & ~restored, n) && rank[APPLIED(n)] > rank[snapshot[n].log])

// watermarks.tell and watermarks.hear
inline hear(to, from) {
	PROMISE(!FALSE_FORK(APPLIED(from), to), "false-fork");
	for (j : 0 .. R - 1) {
		PROMISE(!FALSE_FORK(disk[from].watermark[j], to), "false-fork");
		WHEN(IGNORES(from, disk[from].watermark[j])) disk[from].watermark[j] = 0 END;
		if
		:: j == to -> checkOwn(j, disk[from].watermark[j])
		:: j == from -> WHEN(WILL_FORGET(j)) remember(to, j, APPLIED(j)) END
		:: else -> remember(to, j, disk[from].watermark[j])
		fi
	};
	j = 0
}

// Node.Meet and Group.checkHistory
inline meet(n) {
#ifdef REPLICA
	skip
#else
	hear(n, me);
	hear(me, n);
	if
	:: REFUSE(me, n) -> diverged = true
	:: else ->
		WHEN(me < R) REMOVE(unmet[me], n) END;
		WHEN(n < R) REMOVE(unmet[n % R], me) END
	fi
#endif
}

inline exchange(n) { d_step {
	n > me && snapshotted && !HAS(loading, me) && !HAS(loading, n) ->
	printf("%d and %d exchange watermarks\n", me, n);
	meet(n)
} }

// ---- Raft

#ifdef LOADING
#define NOTICES(majority, n) (remembers[n] & (majority | ONE(1)))
#else
#define NOTICES(majority, n) (remembers[n] & majority)
#endif

// A majority commits or elects, and lacks the acknowledged entries in missing.
inline checkLoss(majority, missing) {
#ifndef STRICT
	for (i : 0 .. R - 1) {
		WHEN(HAS(majority & restored, i) && !readmitTerm[i] && !NOTICES(majority, i))
			unnoticed = true
		END
	};
#endif
	for (i : 0 .. N - 1) { PROMISE(unnoticed || !((missing) & prefix[disk[i].log]), "lost-write") };
	i = 0
}

inline append() {
	entries++;
	prefix[entries] = prefix[disk[me].log] | ONE(entries);
	rank[entries] = RANK(disk[me].term, INDEX(disk[me].log) + 1);
	loggedAt[entries] = CLOCK(entries);
	WHEN(ON(monotonic_time)) loggedAt[entries] = MAX(CLOCK(entries), loggedAt[disk[me].log]) END;
	disk[me].log = entries;
	acks[me] = ONE(me);
	printf("%d appends entry %d: term %d, index %d, time %d\n",
		me, entries, TERM(entries), INDEX(entries), loggedAt[entries])
}

inline write() { d_step {
	HAS(leaders, me) && !acks[me] && entries < (N < 5 -> ENTRIES : 1) ->
	append()
} }

// Peer.dial calls Meet. A connection that is open already stays in use.
#define UNMET(a, b)     (a < R && HAS(unmet[a % R], b))
#define CONNECTED(a, b) (!ON(meet_follower) || !(UNMET(a, b) || UNMET(b, a)))

inline replicate(l) { d_step {
	l != me && HAS(leaders, l) && TAKES_PART(me) && disk[l].term >= disk[me].term &&
	CONNECTED(me, l) ->
	if
	:: CONTAINS(l, APPLIED(me)) ->
		stepDown(me);
		disk[me].term = disk[l].term;
		disk[me].log = disk[l].log;
		APPLIED(me) = MAX(APPLIED(me), APPLIED(l));
		REMOVE(justStarted, me);
		WHEN(acks[l] && VOTES(me)) ADD(acks[l], me) END;
		printf("%d stores entry %d from %d, and has applied %d\n", me, disk[me].log, l, APPLIED(me))
	:: else -> // divergence.checkEntries
		printf("%d refuses the entries of %d\n", me, l);
		diverged = true
	fi
} }

inline commit() { d_step {
	MAJORITY(acks[me], VOTERS) ->
	printf("%d applies and acknowledges entry %d\n", me, disk[me].log);
	for (i : 1 .. entries) { WHEN(FORKED(i, disk[me].log)) ADD(set, i) END };
	checkLoss(acks[me], acknowledged & set);
	APPLIED(me) = disk[me].log;
	acknowledged = acknowledged | prefix[disk[me].log];
	acks[me] = 0; set = 0
} }

inline learnTerm(n) { d_step {
	TAKES_PART(me) && TAKES_PART(n) && disk[n].term > disk[me].term ->
	printf("%d hears of term %d\n", me, disk[n].term);
	disk[me].term = disk[n].term;
	stepDown(me)
} }

// ---- Elections. The variable set has the candidate and its voters, and a refusal empties it.

#define CAMPAIGNS (entries < ENTRIES && VOTES(me) && TAKES_PART(me) && (N < 5 || restored))
#define GRANTS(v) \
	(v != me && VOTES(v) && TAKES_PART(v) && disk[v].term <= disk[me].term && \
	 LOG_END(me) >= LOG_END(v))
#define HIGHER_TERM(v) (LOG_END(me) / 8 > LOG_END(v) / 8)
#ifdef ANY_LOG
#define OLD_LEADER(v) SUPERSEDED(disk[me].log)
#else
#define OLD_LEADER(v) \
	((SUPERSEDED(APPLIED(me)) && rank[APPLIED(me)] > rank[APPLIED(v)]) || \
	 (SUPERSEDED(disk[me].log) && HIGHER_TERM(v)))
#endif

// replicas.MayElect and Group.lacksApplied at node v.
inline mayElect(v) {
	WHEN(!TAKES_PART(v)) set = 0 END;
	WHEN(LOG_END(me) < readmitFloor[v] && ON(floor)) set = 0 END;
	WHEN(HIGHER_TERM(v) && !HAS(prefix[disk[me].log], APPLIED(v)) && ON(has_applied)) set = 0 END;
#ifdef TIMELY
	WHEN(HAS(justStarted, v) && ON(later_logs))
		for (i : 0 .. N - 1) { WHEN(TAKES_PART(i) && LOG_END(i) > LOG_END(me)) set = 0 END }
	END;
	i = 0
#endif
}

// raftInstance.countVote
inline countVote(v) {
	WHEN(ON(meet_voter))
		meet(v);
		WHEN(REFUSE(me, v)) set = 0 END
	END;
	mayElect(v);
	mayElect(me)
}

inline win() {
	disk[me].term++;
	printf("%d is elected in term %d\n", me, disk[me].term);
	for (i : 0 .. N - 1) {
		WHEN(HAS(set, i))
			PROMISE(!OLD_LEADER(i), "old-leader");
			disk[i].term = disk[me].term;
			stepDown(i)
		END
	};
	checkLoss(set, acknowledged & ~prefix[disk[me].log]);
	ADD(leaders, me);
	REMOVE(justStarted, me);
	append()
}

inline electAlone() { d_step {
	CAMPAIGNS && VOTERS == ONE(me) ->
	set = ONE(me); // it counts no votes, so it checks no floor
	win();
	set = 0
} }

inline electOfThree(v) { d_step {
	CAMPAIGNS && GRANTS(v) ->
	printf("%d asks %d for a vote\n", me, v);
	set = ONE(me) | ONE(v);
	countVote(v);
	WHEN(set) win() END;
	set = 0
} }

inline chooseFirstVoter(v) { CAMPAIGNS && GRANTS(v) -> firstVoter = v }

inline electOfFive(v) { d_step {
	WHEN(v != firstVoter && GRANTS(v))
		printf("%d asks %d and %d for votes\n", me, firstVoter, v);
		set = ONE(me) | ONE(firstVoter) | ONE(v);
		countVote(firstVoter);
		countVote(v);
		WHEN(ON(meet_again)) countVote(firstVoter) END;
		WHEN(set) win() END
	END;
	set = 0; firstVoter = 0
} }

// ---- Readmission and the last copy

// quarantine.saveReadmission
inline readmit(answering) {
	printf("%d is readmitted, with the log of %d as its floor\n", me, chosen);
	for (i : 0 .. N - 1) {
		WHEN(HAS(answering, i))
			readmitTerm[me] = MAX(readmitTerm[me], disk[i].term + 1);
			for (j : 0 .. R - 1) {
				readmitTerm[me] = MAX(readmitTerm[me], TERM(disk[i].watermark[j]) + 1)
			}
		END
	};
	readmitFloor[me] = LOG_END(chosen);
	WHEN(ON(new_term)) disk[me].term = readmitTerm[me] END;
	REMOVE(quarantined, me)
}

// Node.copyLog. It may stop after any entry, so a step copies one, in place of those that conflict.
inline copyEntry() {
	for (i : 1 .. entries) { WHEN(!j && CONTAINS(chosen, i) && !CONTAINS(me, i)) j = i END };
	printf("%d copies entry %d from %d\n", me, j, chosen);
	disk[me].term = MAX(disk[me].term, TERM(disk[chosen].log));
	disk[me].log = j;
	APPLIED(me) = MAX(APPLIED(me), MIN(j, APPLIED(chosen)))
}

// Case.outage in package triage. The variable set gets the nodes whose writes the chosen log lacks.
inline triage(answering) {
	set = 0;
	for (i : 0 .. N - 1) {
		WHEN(HAS(answering, i) && (LOG_END(i) > LOG_END(chosen) || !CONTAINS(chosen, APPLIED(i))))
			ADD(set, i)
		END
	};
	WHEN(ON(outvote)) set = set & ~lastCopies END;
	if
	:: set ->
		printf("%d waits, because the log of %d lacks writes\n", me, chosen);
		PROMISE(!SUBSET(set, lastCopies), "stuck-survey");
		PROMISE((set & VOTERS) || FORKED(disk[0].log, disk[chosen].log), "stuck-survey")
	:: !set && !VOTES(chosen) && ON(copy_first) -> WHEN(HAS(quarantined, me)) copyEntry() END
	:: !set && (VOTES(chosen) || !ON(copy_first)) && HAS(quarantined, me) -> readmit(answering)
	:: else -> readmitFloor[me] = MIN(readmitFloor[me], LOG_END(chosen)) // Node.reviewReadmission
	fi
}

// Node.survey chooses the most advanced log. The variable set gets the sound voters.
inline survey(answering) { d_step {
	(HAS(quarantined, me) || ON_PROBATION(me)) && HAS((answering) & VOTERS & ~lastCopies, me) &&
	((answering) == ALL || !ON(all_answer)) ->
	printf("%d surveys the logs\n", me);
	chosen = me;
	for (i : 0 .. N - 1) {
		WHEN(HAS(answering, i))
			WHEN(TAKES_PART(i) && !ON_PROBATION(i)) ADD(set, i) END;
			WHEN(HAS(VOTERS & ~lastCopies, i) && LOG_END(i) > LOG_END(chosen)) chosen = i END
		END
	};
	WHEN(!VOTES(0) && LOG_END(0) > LOG_END(chosen) && ON(copy_log)) chosen = 0 END;
#ifndef DECLARED // Node.showHistory
	WHEN(DIFFER(me, chosen) && ON(tell_chosen)) diverged = true END;
	PROMISE(diverged || !OUTVOTED(chosen) || chosen == me, "stuck-survey");
#endif
	WHEN(!MAJORITY(set, VOTERS)) triage(answering) END;
	set = 0; chosen = 0; i = 0; j = 0
} }

// Node.resolveFork at a leader whose history node n has abandoned. If a majority accepts the
// leader's entries, n must give way. A confirmation round would not show that, because it compares
// only terms, and both histories may use the same term.
#define CONFIRMS(v) (TAKES_PART(v) && disk[v].term == disk[me].term && CONNECTED(me, v))
#define FOLLOWS(v)  (CONFIRMS(v) && (CONTAINS(me, APPLIED(v)) || !ON(same_history)))

inline overrule(n) { d_step {
	HAS(leaders, me) && TERM(APPLIED(me)) == disk[me].term && TAKES_PART(n) &&
	ABANDONED(APPLIED(me), n) && (FOLLOWS(PEER1(me)) || FOLLOWS(PEER2(me))) ->
	printf("%d confirms that it leads, and quarantines %d\n", me, n);
	PROMISE(!SUPERSEDED(APPLIED(me)), "old-quarantine");
	ADD(quarantined, n);
	stepDown(n)
} }

// Node.resolveDivergence
inline becomeLastCopy() { d_step {
	diverged && TAKES_PART(me) && OUTVOTED(me) ->
	printf("%d is the last copy\n", me);
	ADD(lastCopies, me);
	stepDown(me)
} }

// ---- The operator

inline copyDisk(to, from) {
	to.term = from.term; to.log = from.log; to.applied = from.applied;
	for (i : 0 .. R - 1) { to.watermark[i] = from.watermark[i] };
	i = 0
}

inline takeSnapshot() { d_step {
	me < R && !HAS(snapshotted, me) ->
	printf("a snapshot of %d is taken\n", me);
	ADD(snapshotted, me);
	copyDisk(snapshot[me], disk[me])
} }

#if defined(TIMELY) && !defined(PAUSED)
#define DEPOSED(n) (HAS(leaders, n) && disk[n].term < MAX(disk[PEER1(n)].term, disk[PEER2(n)].term))
#define MAY_RESTORE (!DEPOSED(0) && !DEPOSED(1) && !DEPOSED(2))
#else
#define MAY_RESTORE true
#endif

#define HAS_EVIDENCE(n, owner) (rank[disk[n].watermark[owner]] > found[owner])

inline restore() { d_step {
	HAS(snapshotted & ~restored, me) && MAY_RESTORE ->
	printf("%d is restored\n", me);
	copyDisk(disk[me], snapshot[me]);
	copyDisk(snapshot[me], blank); // to save states
	stepDown(me);
	ADD(restored, me);
	REMOVE(lastCopies, me);
#ifndef REPLICA
	found[me] = LOG_END(me);
	unmet[me] = ALL & ~ONE(me);
#endif
#ifdef DECLARED
	WHEN(ON(declaration)) ADD(quarantined, me) END;
#endif
#ifdef TIMELY
	ADD(justStarted, me);
#endif
#ifdef LOADING
	printf("1 restarts, and loads its keys\n");
	ADD(loading, 1);
	stepDown(1);
	WHEN(ON(tell_saved)) hear(me, 1) END; // Node.tellWhileLoading, which ignores the answer
#endif
#ifndef STRICT
	for (i : 0 .. N - 1) { WHEN(HAS_EVIDENCE(i, me)) ADD(remembers[me], i) END };
	for (i : 0 .. R - 1) { WHEN(!HAS_EVIDENCE(me, i)) REMOVE(remembers[i], me) END };
#endif
	i = 0
} }

inline finishLoading() { d_step {
	HAS(loading, me) ->
	printf("%d has loaded its keys\n", me);
	REMOVE(loading, me)
} }

#ifdef RETURN
#define SEARCHING true
#else
#define SEARCHING (!unnoticed && (N < 5 || entries < ENTRIES))
#endif

active [N] proctype node() provided (SEARCHING) {
	do
	:: EACH(exchange)
	:: write()
	:: EACH(replicate)
	:: commit()
	:: EACH(learnTerm)
#ifdef REPLICA
	:: electAlone()
	:: EACH(electOfThree)
#elif N == 3
	:: EACH(electOfThree)
	:: EACH(overrule)
	:: becomeLastCopy()
#else
	:: atomic { if :: EACH(chooseFirstVoter) fi; if :: EACH(electOfFive) fi }
#endif
	:: survey(ALL & ~loading)
	:: survey(ALL & ~loading & ~ONE(N - 1))
	:: takeSnapshot()
	:: restore()
	:: finishLoading()
	od
}

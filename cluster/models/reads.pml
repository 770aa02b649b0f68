// Linearizable reads: ../read.go, ../read_index.go and ../internal/confirm.
//
// Promise, by the name of its violation:
//   stale-read  The read index is no lower than any index that was committed when the read began.
//               A follower may show an entry as soon as it is committed, so a client may know it.
//
// Raft is reduced: a log is its last term, its length and its voters. A follower copies the whole
// log, and one entry is in flight. Any voter may become a candidate at any time, which covers
// timeouts, transfers and ../leader_failover.go. A deposed leader leads until it hears of a later
// term. Rounds may overlap, but each counts only its own answers, so one read and one round stand
// for all. Time is one fact: a lease ends before any promise that was given after its round began.
//
// Settings, with exactly one of the first three:
//   ROUND    The leader confirms the read with a round.
//   CLAIM    A follower finds the majority itself, for ReadHere, ReadIndex or CatchUp.
//   LEASE    The leader relies on a read lease.
//   N        The number of nodes. Node 0 leads at first.
//   VOTERS   The set of nodes that vote at first.
//   TERMS    The highest term, at most 3.
//   CHANGES  How often the voters may change.
#include "common.pml"

mtype = {
	first_entry,        // a leader serves only after it has applied an entry of its term
	await_commit,       // a leader applies what it has committed before it names the read index
	own_round,          // a read counts only a round that began after the read
	voters_only,        // only voters count toward the majority
	same_term,          // the leader checks the term of a claim
	same_voters,        // the leader checks the voters of a claim
	promise_first,      // a voter records its promise before it reads its term
	voter_waits,        // a node does not vote during its promise
	candidate_waits,    // a node asks for no votes during its promise
	restart_waits,      // a restarted node assumes that it has given a promise
	change_ends_lease,  // a leader ends its lease before it changes the voters
	release_ends_lease, // a leader ends its lease before it releases the voters
	old_release,        // a voter ignores a release of an earlier term
	voters_campaign,    // a standby never becomes a candidate
	clocks_run          // an assumption: the leader's clock does not stand still
};

#define FOLLOWER  0
#define CANDIDATE 1
#define ELECTED   2
#define READY     3 // raftInstance.leading

// Raft.
byte term[N] = 1, role[N];
byte lastTerm[N] = 1, length[N] = 1, voters[N] = VOTERS; // the log
byte voted = ALL;           // the nodes that have voted in their term
byte acks[N];               // who has voted for a candidate, or stored a leader's last entry
byte commit[N], applied[N]; // of leaders
byte committed = 1;         // the highest index that any leader has committed
byte changing;              // the leaders between Rounds.EndLease and raft's append
byte changes;

// The read and its round.
bool running;
byte leader;   // the node that is asked
byte required; // the value of committed when the read began
byte awaited;  // the index that the leader applies first
byte named;    // the read index that the leader has sent to the follower
byte roundTerm, roundVoters;
byte asked, answering, agreed;

// The lease.
bool unexpired;
byte promised;  // the nodes whose Voter.until is in the future
byte restarted; // those of them that have lost Voter.term
byte released;  // the terms whose leader has sent releases, which may arrive at any time

#define LEADS(n)     (role[n] >= ELECTED)
#define SERVES(n)    (role[n] == READY || (role[n] == ELECTED && !ON(first_entry)))
#define STILL_SERVES (SERVES(leader) && term[leader] == roundTerm)
#define CONFIRMED    (2 * SIZE(agreed) > SIZE(roundVoters))
#define LEASED       (unexpired && !(ON(release_ends_lease) && HAS(released, roundTerm)))
#define UP_TO_DATE(a, b) \
	(lastTerm[a] > lastTerm[b] || (lastTerm[a] == lastTerm[b] && length[a] >= length[b]))

// ---- Raft

inline follow(t) {
	WHEN(t > term[me])
		term[me] = t;
		REMOVE(voted, me)
	END;
	role[me] = FOLLOWER;
	acks[me] = 0; commit[me] = 0; applied[me] = 0;
	REMOVE(changing, me)
}

inline append() {
	length[me]++;
	lastTerm[me] = term[me];
	acks[me] = ONE(me)
}

// saferaft/candidate.go
inline campaign() { d_step {
	!LEADS(me) && term[me] < TERMS && (HAS(voters[me], me) || !ON(voters_campaign)) ->
	term[me]++;
	role[me] = CANDIDATE;
	ADD(voted, me);
	acks[me] = ONE(me);
	printf("%d is a candidate in term %d\n", me, term[me])
} }

inline learnTerm(n) { d_step {
	term[n] > term[me] ->
	printf("%d hears of term %d\n", me, term[n]);
	follow(term[n])
} }

// Transport.holdVote checks the promise after raft has moved to the candidate's term.
inline vote(c) { d_step {
	role[c] == CANDIDATE && term[c] == term[me] && !HAS(voted, me) && HAS(voters[c], me) &&
	UP_TO_DATE(c, me) && (!HAS(promised, me) || !ON(voter_waits)) ->
	printf("%d votes for %d\n", me, c);
	ADD(voted, me);
	ADD(acks[c], me)
} }

// Transport.RequestVote checks the candidate's own promise. An only voter sends no request.
inline win() { d_step {
	role[me] == CANDIDATE && MAJORITY(acks[me], voters[me]) &&
	(!HAS(promised, me) || voters[me] == ONE(me) || !ON(candidate_waits)) ->
	printf("%d is elected\n", me);
	role[me] = ELECTED;
	append()
} }

inline replicate(l) { d_step {
	LEADS(l) && term[l] == term[me] && !HAS(acks[l], me) ->
	printf("%d stores entry %d from %d\n", me, length[l], l);
	follow(term[l]);
	ADD(voted, me);
	lastTerm[me] = lastTerm[l]; length[me] = length[l]; voters[me] = voters[l];
	ADD(acks[l], me)
} }

inline commitEntry() { d_step {
	LEADS(me) && commit[me] < length[me] && MAJORITY(acks[me], voters[me]) ->
	printf("%d commits entry %d\n", me, length[me]);
	commit[me] = length[me];
	committed = MAX(committed, commit[me])
} }

inline applyEntry() { d_step {
	applied[me] < commit[me] ->
	printf("%d applies entry %d\n", me, commit[me]);
	applied[me] = commit[me];
	role[me] = READY
} }

// raftInstance.change takes two steps. A leader never removes its own vote.
inline beginChange() { d_step {
	role[me] == READY && applied[me] == length[me] && changes < CHANGES && !HAS(changing, me) ->
	changes++;
	ADD(changing, me);
	WHEN(leader == me && ON(change_ends_lease)) unexpired = false END
} }

inline appendChange(n) { d_step {
	HAS(changing, me) && n != me ->
	REMOVE(changing, me);
	voters[me] = voters[me] ^ ONE(n);
	append();
	printf("%d appends a change: %d has %d votes\n", me, n, HAS(voters[me], n))
} }

inline stepDown() { d_step {
	LEADS(me) ->
	printf("%d steps down or restarts\n", me);
	follow(term[me])
} }

// ---- Answers and promises

// poll.askVoter
inline answer() { d_step {
	HAS(asked & ~agreed, me) && term[me] == roundTerm ->
	printf("%d is still in term %d\n", me, roundTerm);
	ADD(agreed, me)
} }

// With leases, Voter.Answer takes two steps: it promises, and then reads its term.
inline beginAnswer() { d_step {
	HAS(asked & ~answering & ~agreed, me) &&
	(ON(promise_first) -> term[me] <= roundTerm : term[me] == roundTerm) ->
	ADD(answering, me);
	WHEN(ON(promise_first)) ADD(promised, me) END
} }

inline endAnswer() { d_step {
	HAS(answering, me) && (term[me] == roundTerm || !ON(promise_first)) ->
	printf("%d answers with a promise\n", me);
	REMOVE(answering, me);
	ADD(agreed, me);
	WHEN(!ON(promise_first)) ADD(promised, me) END
} }

// confirm.NewVoter
inline restart() { d_step {
	HAS(promised & agreed & ~restarted, me) ->
	printf("%d restarts\n", me);
	follow(term[me]);
	ADD(restarted, me);
	WHEN(!ON(restart_waits)) REMOVE(promised, me) END
} }

inline expirePromise() { d_step {
	HAS(promised, me) && (!unexpired || !ON(clocks_run)) ->
	printf("the promise of %d expires\n", me);
	REMOVE(promised, me);
	REMOVE(restarted, me)
} }

// Rounds.ReleaseVoters
inline beginTransfer() { d_step {
	role[me] == READY && !HAS(released, term[me]) && term[me] < TERMS ->
	printf("%d begins a transfer\n", me);
	ADD(released, term[me])
} }

// Voter.Answer and Voter.release, for a release of term t.
inline release(t) { d_step {
	HAS(released, t) && HAS(promised, me) && (term[me] <= t || !ON(old_release)) &&
	(roundTerm <= t || HAS(restarted, me)) ->
	printf("%d gets the release of term %d\n", me, t);
	REMOVE(promised, me);
	REMOVE(restarted, me)
} }

// To save states, the nodes stop once the read can only fail or be correct.
#if defined(ROUND)
#define DECIDED (roundTerm && !STILL_SERVES)
#elif defined(CLAIM)
#define CLAIM_DECIDED (term[leader] > roundTerm || (STILL_SERVES && applied[leader] >= required))
#define DECIDED       (named -> named >= required : roundTerm && ON(same_term) && CLAIM_DECIDED)
#elif defined(LEASE)
#define DECIDED (roundTerm && !(STILL_SERVES && LEASED))
#endif

active [N] proctype node() provided (running && !DECIDED) {
	do
	:: campaign()
	:: EACH(learnTerm)
	:: EACH(vote)
	:: win()
	:: EACH(replicate)
	:: commitEntry()
	:: applyEntry()
	:: beginChange()
	:: EACH(appendChange)
	:: stepDown()
#ifdef LEASE
	:: beginAnswer()
	:: endAnswer()
	:: restart()
	:: expirePromise()
	:: beginTransfer()
	:: release(1) :: release(2)
#else
	:: answer()
#endif
	od
}

// ---- The read. If it fails, it blocks forever.

#define COUNTED (ON(voters_only) -> roundVoters : ALL)

inline beginRead() { d_step {
	required = committed;
	printf("the read begins after entry %d\n", required)
} }

inline chooseLeader(n) { d_step { LEADS(n) -> leader = n } }

// raftInstance.awaitCommitted
inline awaitCommitted() {
	d_step { LEADS(leader) -> WHEN(ON(await_commit)) awaited = commit[leader] END };
	d_step { applied[leader] >= awaited -> awaited = 0 }
}

// Rounds.ask and Rounds.askAlone
inline beginRound() { d_step {
	SERVES(leader) ->
	printf("%d begins a round\n", leader);
	roundTerm = term[leader];
	roundVoters = voters[leader];
	asked = COUNTED;
	agreed = ONE(leader) & COUNTED
} }

// reads.askAndCheckQuorum at follower f. Quorum.Check counts f and the leader without asking.
inline sendClaim(f) { d_step {
	f != leader ->
	printf("%d asks %d, and claims term %d\n", f, leader, term[f]);
	roundTerm = term[f];
	roundVoters = voters[f];
	asked = roundVoters;
	agreed = (ONE(f) | ONE(leader)) & COUNTED
} }

// Rounds.Holds. The other voters may answer before or after the leader.
inline checkClaim() { d_step {
	SERVES(leader) && HAS(voters[leader], leader) &&
	(term[leader] == roundTerm || !ON(same_term)) &&
	(voters[leader] == roundVoters || !ON(same_voters)) ->
	named = applied[leader];
	printf("%d names entry %d\n", leader, named)
} }

inline endRead(allowed, index) { d_step {
	allowed ->
	printf("the read ends with entry %d\n", index);
	PROMISE(index >= required, "stale-read");
	running = false
} }

active proctype reader() {
	d_step { role[0] = READY; commit[0] = 1; applied[0] = 1; acks[0] = ALL; running = true };
#if defined(ROUND) // Group.ConfirmLeader
	if
	:: atomic { ON(own_round) -> beginRead() };
		if :: EACH(chooseLeader) fi;
		awaitCommitted();
		beginRound()
	:: atomic { !ON(own_round) -> beginRound() };
		beginRead();
		awaitCommitted()
	fi;
	endRead(CONFIRMED && STILL_SERVES, applied[leader])
#elif defined(CLAIM) // Group.confirmUnless
	beginRead();
	atomic { select(leader : 0 .. N - 1); if :: EACH(sendClaim) fi };
	awaitCommitted();
	checkClaim();
	endRead(CONFIRMED, named)
#elif defined(LEASE) // Rounds.majority, and then Group.Lease
	atomic { if :: EACH(chooseLeader) fi; unexpired = true };
	beginRound();
	atomic { CONFIRMED -> beginRead() };
	awaitCommitted();
	endRead(LEASED && STILL_SERVES, applied[leader])
#endif
}

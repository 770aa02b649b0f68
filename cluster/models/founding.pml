// Founding a cluster: ../member_bootstrap.go, ../member_init.go and ../member_alone.go.
//
// A new node proposes a set of founders. Each founder saves its agreement, and asks the others for
// theirs. It founds the cluster when all have agreed, and withdraws when one rejects the set.
// A node without --join founds a cluster at once, and stays its only member.
//
// Promise, by the name of its violation:
//   second-cluster  No cluster begins to serve while a disk holds another one that has served.
//
// Gossip may say anything: at each decision, any set of nodes seems alive and new. So no waiting
// time protects anything here. A direct answer is true when it is given, but may be used much
// later. A crash changes nothing, because all agreements are on disk.
//
// Settings:
//   N       The number of machines.
//   JOIN    The set of machines that --join lists, or 0 if one name stands for all.
//   EXPECT  --bootstrap-expect. 0 stands for init, which may be repeated.
//   WIPES   How many disks may be lost.
//   SETS    How many sets may be proposed: 2 or 3.
//   FIRST   Machine 0 begins without --join. While it has data, an operator adds and removes it.
//   ONCE    Assume that nobody proposes after a cluster has served: init is not repeated.
//   LISTED  Assume that --join lists every node that becomes a member.
//   TIMELY  Assume that a new node hears of any member or founder before it proposes.
#include "common.pml"

mtype = {
	await_unseen,   // nobody proposes while the unseen nodes of --join could be a cluster
	one_set,        // a node agrees to one set at a time
	all_agree,      // a founding needs all founders, not just a majority
	stands_alone,   // a node without --join admits nobody, and joins nobody
	needs_join,     // a directory with other members does not start without --join
	never_again,    // a node never agrees to a set that it has rejected
	await_successor // a silent founder counts as lost only when a new id has taken its name
};

// Sets are numbered from 1, and a cluster has the number of its set.
byte sets, wipes;
byte founders[SETS + 1];
byte lost[SETS + 1]; // the founders whose id was lost with their disk
byte served;         // the clusters that have served

byte cluster[N], prepared[N], rejected[N]; // identity.json
byte agreed[N];                            // in memory: whose agreement a node has heard
byte leaving;                              // in memory: the nodes that have heard a rejection

#ifdef FIRST
byte alone = ONE(0); // the machines that run without --join
byte grown;          // the clusters that have admitted a node
#else
#define alone 0
#endif

byte view, chosen, i; // scratch: 0 between steps, so that they add no states

#define IS_NEW(n)       (!cluster[n] && !prepared[n])
#define MY_SET          prepared[me]
#define PURSUING        (MY_SET && !cluster[me] && !HAS(leaving, me))
#define FOUNDER(n, set) HAS(founders[set] & ~lost[set], n)
#define SILENT          (founders[MY_SET] & ~agreed[me])
#define KEPT_ALONE      (ON(stands_alone) -> alone : 0)
#ifdef LISTED
#define ELIGIBLE (JOIN & ~KEPT_ALONE)
#else
#define ELIGIBLE (ALL & ~KEPT_ALONE)
#endif

// With --bootstrap-expect, the founder with the lowest id proposes. With init, any node does.
#define LOWEST       ((chosen & (ONE(me) - 1)) == 0)
#define MAY_PROPOSE  (EXPECT -> SIZE(chosen) == EXPECT && LOWEST : SIZE(chosen) >= 2)
#define SEES_ENOUGH  (SIZE(JOIN & ~view) <= EXPECT / 2 || !ON(await_unseen))

// bootstrapper.propose and proposeAll. They first ask each founder whether it is new, but the
// answer may be out of date by now.
inline propose() { atomic {
	IS_NEW(me) && sets < SETS ->
	view = ONE(me);
	for (i : 0 .. N - 1) {
		if
		:: i != me -> ADD(view, i)
		:: true
		fi
	};
	i = 0;
	d_step {
		for (i : 0 .. N - 1) {
			WHEN(HAS(view, i) && (EXPECT == 0 || SIZE(chosen) < EXPECT)) ADD(chosen, i) END
		};
#ifdef TIMELY
		for (i : 0 .. N - 1) { WHEN(!IS_NEW(i)) chosen = 0 END };
#endif
#ifdef ONCE
		WHEN(served) chosen = 0 END;
#endif
		WHEN(SEES_ENOUGH && MAY_PROPOSE && SUBSET(chosen, ELIGIBLE))
			sets++;
			founders[sets] = chosen;
			MY_SET = sets;
			agreed[me] = ONE(me);
			printf("%d proposes set %d:", me, sets);
			for (i : 0 .. N - 1) { WHEN(HAS(chosen, i)) printf(" %d", i) END };
			printf("\n")
		END;
		chosen = 0; view = 0; i = 0
	}
} }

// bootstrapper.prepare. The request may arrive after its sender has withdrawn.
inline prepare(set) { d_step {
	FOUNDER(me, set) && !cluster[me] && !HAS(rejected[me], set) &&
	(!MY_SET || (MY_SET != set && !ON(one_set))) ->
	printf("%d agrees to set %d\n", me, set);
	MY_SET = set;
	agreed[me] = ONE(me)
} }

// bootstrapper.decide. The cluster serves once a majority of its founders has decided.
inline decide() {
	printf("%d founds cluster %d\n", me, MY_SET);
	cluster[me] = MY_SET;
	agreed[me] = 0;
	for (i : 0 .. N - 1) { WHEN(cluster[i] == MY_SET && FOUNDER(i, MY_SET)) ADD(chosen, i) END };
	WHEN(MAJORITY(chosen, founders[MY_SET]) && !HAS(served, MY_SET))
		printf("cluster %d serves\n", MY_SET);
		for (i : 0 .. N - 1) { PROMISE(!HAS(served, cluster[i]), "second-cluster") };
		ADD(served, MY_SET)
	END;
	chosen = 0; i = 0
}

// bootstrapper.pursue gets the answer of founder n.
inline pursue(n) { d_step {
	PURSUING && FOUNDER(n, MY_SET) && !HAS(agreed[me], n) &&
	(!IS_NEW(n) || HAS(rejected[n], MY_SET)) ->
	if
	:: cluster[n] == MY_SET -> decide()
	:: !cluster[n] && prepared[n] == MY_SET -> ADD(agreed[me], n)
	:: else -> // bootstrapper.reject
		printf("%d tells %d that it rejects set %d\n", n, me, MY_SET);
		WHEN(ON(never_again)) ADD(rejected[n], MY_SET) END;
		ADD(leaving, me);
		agreed[me] = 0
	fi
} }

#define MOST_AGREE MAJORITY(agreed[me], founders[MY_SET])

inline found() { d_step {
	PURSUING && (ON(all_agree) -> SILENT == 0 : MOST_AGREE) ->
	decide()
} }

// bootstrapper.rivaled, with the most permissive view: all of --join, and nobody else.
#define OUTSIDERS SIZE(JOIN & ~founders[MY_SET])
#define RIVALED   (EXPECT -> SIZE(SILENT) + OUTSIDERS >= EXPECT : OUTSIDERS > 0)

inline foundWithoutLost() { d_step {
	PURSUING && SILENT && MOST_AGREE && !RIVALED &&
	(SUBSET(SILENT, lost[MY_SET]) || !ON(await_successor)) ->
	printf("%d goes on without the lost founders\n", me);
	decide()
} }

inline withdraw() { d_step {
	HAS(leaving, me) ->
	printf("%d withdraws from set %d\n", me, MY_SET);
	REMOVE(leaving, me);
	ADD(rejected[me], MY_SET);
	MY_SET = 0
} }

inline join(n) { d_step {
	IS_NEW(me) && HAS(served, cluster[n]) && HAS(ELIGIBLE, me) && !HAS(KEPT_ALONE, n) ->
	printf("%d joins cluster %d\n", me, cluster[n]);
#ifdef FIRST
	ADD(grown, cluster[n]);
#endif
	cluster[me] = cluster[n]
} }

#ifdef FIRST
inline foundAlone() { d_step {
	HAS(alone, me) && IS_NEW(me) && sets < SETS ->
	sets++;
	founders[sets] = ONE(me);
	MY_SET = sets;
	decide()
} }

#define HAS_OTHERS (SIZE(founders[cluster[me]]) > 1 || HAS(grown, cluster[me]))

// Node.checkAlone. A start that is refused changes nothing.
inline restart() { d_step {
	me == 0 && cluster[me] && (HAS(alone, me) || !HAS_OTHERS || !ON(needs_join)) ->
	if
	:: HAS(alone, me) -> printf("%d restarts with --join\n", me); REMOVE(alone, me)
	:: else -> printf("%d restarts without --join\n", me); ADD(alone, me)
	fi
} }
#endif

inline loseDisk() { d_step {
	wipes < WIPES && sets > 0 ->
	printf("%d loses its disk\n", me);
	wipes++;
	cluster[me] = 0; MY_SET = 0; rejected[me] = 0; agreed[me] = 0;
	REMOVE(leaving, me);
	for (i : 1 .. sets) { WHEN(HAS(founders[i], me)) ADD(lost[i], me) END };
	i = 0
} }

active [N] proctype node() {
	do
	:: propose()
	:: prepare(1) :: prepare(2) :: prepare(SETS)
	:: EACH(pursue)
	:: found()
	:: foundWithoutLost()
	:: withdraw()
	:: EACH(join)
#ifdef FIRST
	:: foundAlone()
	:: restart()
#endif
	:: loseDisk()
	od
}

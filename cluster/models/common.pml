// What all models share, and how to read them.
//
// Each of the N nodes is a process that loops over its possible steps. A step is a d_step, which
// runs as a whole, and only if its first expression is true. Spin tries the steps of all nodes in
// every order. So a node that is down or cut off needs no state: it just takes no step.
// (c -> a : b) is C's c ? a : b. printf prints only when Spin replays a counterexample.

#define me _pid

// A set is a byte with a bit for each member. SIZE counts the members 0 to 4.
#define ONE(i)          (1 << (i))
#define ALL             (ONE(N) - 1)
#define HAS(s, i)       (((s) >> (i)) & 1)
#define ADD(s, i)       s = s | ONE(i)
#define REMOVE(s, i)    s = s & ~ONE(i)
#define SUBSET(a, b)    (((a) & ~(b)) == 0)
#define SIZE(s)         (HAS(s, 0) + HAS(s, 1) + HAS(s, 2) + HAS(s, 3) + HAS(s, 4))
#define MAJORITY(s, of) (2 * SIZE((s) & (of)) > SIZE(of))

#define MAX(a, b) ((a) > (b) -> (a) : (b))
#define MIN(a, b) ((a) < (b) -> (a) : (b))

// WHEN is the "if" of other languages. Promela's own blocks while its condition is false.
#define WHEN(cond) if :: else :: (cond) ->
#define END        fi

// EACH makes one alternative for each node.
#if N == 2
#define EACH(step) step(0) :: step(1)
#elif N == 3
#define EACH(step) step(0) :: step(1) :: step(2)
#elif N == 4
#define EACH(step) step(0) :: step(1) :: step(2) :: step(3)
#elif N == 5
#define EACH(step) step(0) :: step(1) :: step(2) :: step(3) :: step(4)
#else
#error N must be between 2 and 5
#endif

// PROMISE is an assertion. searches.txt refers to its violation by name.
#define PROMISE(cond, violation) \
	WHEN(!(cond)) printf("VIOLATION: "); printf(violation); printf("\n"); assert(false) END

// Each model lists its safeguards in an mtype. The setting OFF=name removes one.
#ifndef OFF
#define OFF 0
#endif
#define ON(safeguard) (OFF != safeguard)

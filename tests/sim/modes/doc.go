// Package modes tests the modes of a Redis connection together: RESP3, transactions, tracking,
// subscriptions, MONITOR and others. Random conversations mix them with the commands of package
// grammar, on a real cluster. RAFTCASK_SEED repeats the conversations, and -count draws more.
package modes

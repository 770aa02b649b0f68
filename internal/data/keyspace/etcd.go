package keyspace

// EtcdPrefix begins the records of etcd's keys; see package mvcc. FLUSHALL keeps them.
const EtcdPrefix = Prefix + "E"

// EtcdState has the revision of etcd's keys. It exists from their first write on, and every entry
// that changes them writes it. Nobody may modify this slice.
var EtcdState = []byte(EtcdPrefix + "#")

// SkippedIndexes is the lowest log index at which a restored or recovered cluster can begin. No
// other cluster reaches so high an index.
const SkippedIndexes = 1 << 40

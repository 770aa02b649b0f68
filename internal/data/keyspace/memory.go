package keyspace

// BelowLimit records that the cluster's keys have been below the default limit of its memory, so
// that this limit counts. It has no value, and needs feature level 5. Nobody may modify this slice.
var BelowLimit = []byte(Prefix + "below-limit")

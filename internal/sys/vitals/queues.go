package vitals

import (
	"bytes"
	"cmp"
	"slices"
)

// NotSet is the value in Vitals.Settings of a flag that was not given.
const NotSet = "not set"

// Queue is what a node knows about the pops of one list.
type Queue struct {
	DB  int    `json:"db"`
	Key []byte `json:"key_base64"` // only the beginning of a long one
	// Unconfirmed and Returned count jobs. A node counts them while it leads.
	Unconfirmed int64 `json:"unconfirmed,omitempty"`
	Returned    int64 `json:"returned,omitempty"`
}

// MergeQueues returns one entry for each list, sorted by database and key.
func MergeQueues(reports ...[]Queue) (merged []Queue) {
	compare := func(a, b Queue) int { return cmp.Or(cmp.Compare(a.DB, b.DB), bytes.Compare(a.Key, b.Key)) }
	all := slices.Concat(reports...)
	slices.SortStableFunc(all, compare)
	for i, q := range all {
		if i == 0 || compare(all[i-1], q) != 0 {
			merged = append(merged, q)
			continue
		}
		last := &merged[len(merged)-1]
		last.Unconfirmed = max(last.Unconfirmed, q.Unconfirmed) // an old and a new leader count the same jobs
		last.Returned += q.Returned
	}
	return merged
}

package vitals

import "time"

// Activity is what a node has done since its process started. Every node asks all others for it
// once a second, and makes the charts of the console from the differences.
type Activity struct {
	Started  time.Time `json:"started"`
	UptimeMS int64     `json:"uptime_ms"` // when the counters were read, by the monotonic clock

	// Reads and Writes count the commands on data from this node's own clients that have run.
	// Refused ones were certainly not applied, and Unknown ones may have been.
	Reads   uint64 `json:"reads"`
	Writes  uint64 `json:"writes"`
	Refused uint64 `json:"refused"`
	Unknown uint64 `json:"unknown"`
	// FinalRefusals are those Reads and Writes that got a refusal which clients do not retry, such as OOM.
	FinalRefusals uint64 `json:"final_refusals,omitempty"`
	// WriteP99US is the 99th percentile of the time for a batch with writes. It covers the last two
	// measurements, so that a node that asks once a second misses none. It is 0 without writes.
	WriteP99US int64 `json:"write_p99_us"`

	Syncs  uint64 `json:"syncs"`
	SyncUS int64  `json:"sync_us"` // of all syncs together
	Merges uint64 `json:"merges"`
}

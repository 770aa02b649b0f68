package dispatch

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// Totals count the commands on data since the node started. CONFIG RESETSTAT does not clear them.
type Totals struct {
	Reads, Writes uint64 // have run, even if the reply was an error
	Refused       uint64 // were certainly not applied
	Unknown       uint64
	FinalRefusals uint64 // those Reads and Writes that got a refusal which clients do not retry, such as OOM

	writeTimes [len(batchBounds) + 1]uint64 // as batchTimes.counts
}

// Totals adds up the statistics of all commands on data. A transaction counts as one write.
func (d *Dispatcher) Totals() Totals {
	t := Totals{FinalRefusals: d.stats.finalRefusals.Load()}
	for spec, c := range d.stats.bySpec {
		if !spec.Class.Data() {
			continue
		}
		ran := c.ended[0].Load() + c.ended[1].Load() // the indexes are those of outcomes
		if spec.Class == command.Write {
			t.Writes += ran
		} else {
			t.Reads += ran
		}
		t.Refused += c.ended[2].Load() + c.ended[3].Load()
		t.Unknown += c.ended[4].Load()
	}
	for i := range t.writeTimes {
		t.writeTimes[i] = d.stats.writes.counts[i].Load()
	}
	return t
}

// WriteTime returns the q-quantile of the times for the batches with writes since an earlier call
// of Totals, or 0 if there were none. Within a bucket it interpolates, as Prometheus does.
func (t *Totals) WriteTime(earlier *Totals, q float64) time.Duration {
	all := uint64(0)
	for i, n := range t.writeTimes {
		all += n - earlier.writeTimes[i]
	}
	if all == 0 {
		return 0
	}
	rank, lower := q*float64(all), 0.0
	for i, upper := range batchBounds {
		n := float64(t.writeTimes[i] - earlier.writeTimes[i])
		if n > 0 && rank <= n {
			lower += (float64(upper) - lower) * rank / n
			break
		}
		rank, lower = rank-n, float64(upper)
	}
	return time.Duration(lower * float64(time.Microsecond))
}

// Prefixes returns the prefixes of keys that the client's user may read; see acl.User.Prefixes.
func (c *Client) Prefixes() []string {
	if c.who.user == nil {
		return nil
	}
	return c.who.user.Prefixes()
}

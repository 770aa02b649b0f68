package saferaft

import "time"

// burstBytes is the least rise of the traffic that counts. A link of 1 Mbit/s needs a quarter of a
// second for it.
const burstBytes = 32 << 10

// traffic notices a burst: clearly more bytes between this node and the others than at any time in
// the last two delayPeriods. The delays of that time then say nothing about the next ones. One large
// value can fill a slow link for longer than the usual timeout, before any heartbeat has been late.
type traffic struct {
	total    uint64    // all bytes up to the last call of isBurst
	began    time.Time // start of the current window
	bytes    uint64    // in the current window
	heaviest [2]uint64 // the bytes of the heaviest window of the current period, and of the previous one
}

// isBurst takes the number of all bytes that the node has sent and received so far.
func (t *traffic) isBurst(total uint64, window time.Duration) bool {
	if time.Since(t.began) > window {
		t.heaviest[0] = max(t.heaviest[0], t.bytes)
		t.began, t.bytes = time.Now(), 0
	}
	t.bytes += total - min(t.total, total) // the total falls when a node is forgotten
	t.total = total
	known := max(t.heaviest[0], t.heaviest[1])
	return t.bytes > known+known/4+burstBytes
}

// Package clock keeps the cluster's time, by which keys expire. It does not rely on the wall clock
// of one machine: if somebody set that clock an hour ahead, keys would expire an hour early, and if
// somebody set it back, locks would last longer.
//
//   - The leader writes the time into each log entry. Between entries, the time advances with the
//     leader's monotonic clock, which nobody can change.
//   - Once a second the leader tells the other members the time, so that the next leader knows it.
//     They answer with the time of their wall clocks.
//   - If a majority of the voters' wall clocks agree, the cluster's time moves towards their
//     median, by at most a millisecond per second.
//   - If they are further away than a second, the cluster's time does not follow them: that would
//     end keys early or late. Wrong reports the difference instead. The leader stores it as a
//     correction for the commands that name a time of day (command.ClockKey). The caller subtracts
//     the stored correction from all readings of wall clocks.
//
// Other cases:
//
//   - After a restart of its process, a node computes the time from the uptime of its machine
//     (steady.go). After a restart of the machine, the node does not know the time. If such a node
//     becomes the leader, it asks the others before it serves. If no node knows the time, the
//     leader takes it from the wall clocks.
//   - The monotonic clock of a virtual machine may stand still while the machine is suspended. So a
//     new leader compares its time with that of the others before it serves, and takes over theirs
//     if its own is behind. A leader that serves already keeps its time. So if it was suspended and
//     nobody could replace it, that time does not count for keys, and the nodes that kept running
//     set their clocks back.
//   - No monotonic clock is exact. So if a node was not told the time for ten minutes, it no longer
//     relies on its own clock.
//   - The time in the log never goes back.
package clock

import (
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Pause is the time between two comparisons of the clocks.
	Pause = time.Second
	// tolerance is the largest difference between clocks that count as equal. A reading that took a
	// second may be wrong by half a second, so two of them may differ by a second.
	tolerance = time.Second
	// mostDoubt is the highest Clock.Doubt. Keys may live that much too long.
	mostDoubt = time.Hour
	// disagreeTime is how long a leader that is far behind its followers gets to catch up (Follow).
	disagreeTime = 3 * time.Second
	// trusted is how long a node knows the time after it was told. Monotonic clocks are exact to a
	// thousandth, so the error stays below the tolerance.
	trusted = 10 * time.Minute
	// reminder is the time between two log messages about a wrong wall clock.
	reminder = 10 * time.Minute

	// slewNear is how much the clock may gain or lose per second to stay close to the wall clocks:
	// twice the highest rate at which NTP slews wall clocks. slewFar applies to a follower that is
	// ahead of its leader.
	slewNear = time.Millisecond
	slewFar  = 100 * time.Millisecond
)

// Clock is this node's copy of the cluster's clock. Times are in nanoseconds since 1970.
type Clock struct {
	// SinceBoot is the uptime for Resume and SaveAnchor. Set it before the first call.
	SinceBoot Uptime

	wall   func() time.Time     // wall clock of this machine; it may jump
	steady func() time.Duration // time since this process began; it does not jump
	log    *slog.Logger
	saved  anchor // the last anchor that was saved; owned by the goroutine that calls SaveAnchor

	line  atomic.Pointer[timeline]
	doubt atomic.Int64 // see Doubt

	mu    sync.Mutex
	known bool          // a leader has told the time, or a majority of wall clocks agreed on it
	told  time.Duration // when this clock was last compared with others, on the monotonic clock
	wrong int64         // see Wrong
	// ahead is since when this clock has been far ahead of the leader's, on the monotonic clock; 0
	// if it is not.
	ahead time.Duration
	// warned is when Warn last logged that the wall clock is wrong; 0 if the wall clock is right.
	warned time.Duration
}

// timeline says how to compute the time from the monotonic clock.
type timeline struct {
	from time.Duration // a moment of the monotonic clock
	time int64         // the cluster's time at that moment
	slew int64         // what the clock gains or loses, evenly spread over the Pause after that moment
}

func (l *timeline) at(steady time.Duration) int64 {
	passed := steady - l.from
	return l.time + int64(passed) + l.slew*int64(min(passed, Pause))/int64(Pause)
}

// New returns a clock that does not know the time yet. The first two arguments read this machine's
// wall clock and its monotonic clock.
func New(wall func() time.Time, steady func() time.Duration, log *slog.Logger) *Clock {
	c := &Clock{wall: wall, steady: steady, log: log}
	c.line.Store(&timeline{})
	return c
}

// Now returns the cluster's time. If this node does not know it yet, the result is too early.
func (c *Clock) Now() time.Time { return time.Unix(0, c.line.Load().at(c.steady())) }

// Doubt returns how far the clock may be behind the right time: 0, except after a Guess. When the
// clock is corrected, it may jump forward by that much, and new keys would expire early. So their
// expiry is counted from Now plus Doubt. Call Doubt before Now: in the other order, a correction
// between the two calls would give you the old time and a Doubt of 0.
func (c *Clock) Doubt() time.Duration { return time.Duration(c.doubt.Load()) }

// Reading is what the clocks of a node showed.
type Reading struct {
	Cluster int64 `json:"cluster,omitempty"` // 0: not known
	Wall    int64 `json:"wall,omitempty"`    // 0 if it does not count
}

// Read returns what this node's clocks show.
func (c *Clock) Read() Reading {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := Reading{Wall: c.wall().UnixNano()}
	if steady := c.steady(); c.known && steady-c.told <= trusted {
		r.Cluster = c.line.Load().at(steady)
	}
	return r
}

// Sample takes a reading, which may come from another node. If that takes longer than the limit, ok
// is false, because nobody knows when in that time the clocks were read.
func (c *Clock) Sample(limit time.Duration, read func() (Reading, error)) (r Reading, ok bool) {
	sent := c.steady()
	r, err := read()
	took := c.steady() - sent
	return r.asOf(sent + took/2), err == nil && took <= limit
}

// asOf subtracts the time that the monotonic clock showed when the reading was taken. So readings
// from different moments can be compared.
func (r Reading) asOf(steady time.Duration) Reading {
	if r.Cluster != 0 {
		r.Cluster -= int64(steady)
	}
	if r.Wall != 0 {
		r.Wall -= int64(steady)
	}
	return r
}

// Offset returns how far this machine's wall clock is ahead of the cluster's clock with its
// correction, 0 if that is unknown.
func (c *Clock) Offset(correction time.Duration) time.Duration {
	r := c.Read()
	if r.Cluster == 0 {
		return 0
	}
	return time.Duration(r.Wall-r.Cluster) - correction
}

// distrust is called just before this clock is compared with others. If the last comparison was
// long ago, this clock may be ahead. So distrust sets it back by as much as it can have gained, and
// the node no longer knows the time. If the log has a later time, Reach moves the clock forward
// again.
func (c *Clock) distrust() {
	steady := c.steady()
	if age := steady - c.told; age > trusted {
		c.known, c.told = false, steady
		c.line.Store(&timeline{from: steady, time: c.line.Load().at(steady) - int64(age)/1000})
	}
}

// Reach moves the clock forward to a time from the log. If the clock was far behind, it stood still
// while its machine was suspended, so this node does not know the time any more.
func (c *Clock) Reach(logged time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	behind := logged.UnixNano() - c.line.Load().at(c.steady())
	c.known = c.known && behind <= int64(tolerance)
	c.forward(behind)
}

// Follow takes over the leader's time. A leader that is far behind was suspended. If it is new, it
// gets some seconds to catch up. If it stays behind, this clock is set back: if the cluster took
// this clock's time later, the keys written until then would expire early.
func (c *Clock) Follow(leader int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.distrust()
	steady := c.steady()
	c.known, c.told = true, steady
	behind := leader - c.line.Load().at(steady)
	if behind >= -int64(tolerance) {
		c.ahead = 0
	} else if c.ahead == 0 {
		c.ahead = steady
	}
	switch {
	case behind > 0:
		c.forward(behind)
	case c.ahead != 0 && steady-c.ahead >= disagreeTime:
		c.line.Store(&timeline{from: steady, time: leader})
		c.ahead = 0
	default:
		c.drift(behind, slewFar)
	}
}

// Compare adjusts the leader's clock to the readings of the voters, including the leader's own. It
// reports whether this node knows the time afterwards. A clock that knows the time does not jump,
// even if it stood still: the keys that the leader has written since would expire early.
func (c *Clock) Compare(readings []Reading, voters int) (known bool) {
	return c.compare(readings, voters, false)
}

// CatchUp is Compare for a leader that has written nothing yet. Its clock may jump.
func (c *Clock) CatchUp(readings []Reading, voters int) (known bool) {
	return c.compare(readings, voters, true)
}

func (c *Clock) compare(readings []Reading, voters int, mayJump bool) (known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.outweighs(readings, voters) {
		c.distrust()
	}
	c.wrong, c.ahead = 0, 0
	steady := c.steady()
	own := c.line.Load().at(steady) - int64(steady)
	var clocks, walls []int64
	for _, r := range readings {
		if r.Cluster != 0 && r.Cluster >= own-int64(tolerance) { // ignore clocks that stood still while their machine was suspended
			clocks = append(clocks, r.Cluster)
		}
		if r.Wall != 0 {
			walls = append(walls, r.Wall)
		}
	}
	if len(clocks) > 0 {
		// This clock is far behind only if its machine was suspended.
		if behind := median(clocks) - own; !c.known || mayJump && behind > int64(tolerance) {
			c.forward(behind)
			own += max(0, behind)
		}
		c.known = true
	}
	if wall, agreed := majority(walls, voters); agreed {
		c.heed(wall - own)
	}
	c.told = steady // even if the time is not known, so that distrust never sets a leader's clock back
	if c.known {
		c.doubt.Store(0) // after the jump: whoever gets 0 from Doubt must then get the new time from Now
	}
	return c.known
}

// outweighs reports whether this is the only voter, and its wall clock is further from this clock
// than the error of a monotonic clock can explain. Then somebody has set the wall clock, perhaps
// while no process ran. This clock is the better one, however long ago it was compared.
func (c *Clock) outweighs(readings []Reading, voters int) bool {
	if !c.known || voters != 1 || len(readings) != 1 {
		return false
	}
	steady := c.steady()
	apart := time.Duration(readings[0].Wall-c.line.Load().at(steady)) + steady
	return apart.Abs() > tolerance+(steady-c.told)/1000
}

// heed adjusts the clock to the wall clocks of a majority. The argument is how far it is behind
// them.
func (c *Clock) heed(behind int64) {
	switch {
	case !c.known:
		c.known = true
		c.forward(behind)
	case Near(time.Duration(behind)):
		c.drift(behind, slewNear)
	default:
		c.wrong = behind
	}
}

// Near reports whether clocks with a difference count as equal.
func Near(difference time.Duration) bool { return difference.Abs() <= tolerance }

// Wrong returns how far the wall clocks of a majority were ahead of this clock at the last Compare,
// if they were not near it. The result is negative if they were behind. Otherwise it is 0.
func (c *Clock) Wrong() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Duration(c.wrong)
}

// Guess is for a leader that must begin while nobody knows the time and the wall clocks disagree.
// It moves the clock forward to the earliest wall clock. A clock that is more than an hour behind
// the log does not count, because it is certainly wrong. Doubt becomes the difference to the latest
// wall clock, an hour at most. So if one of the wall clocks is right, no key expires too early,
// though keys may live too long. The clock is corrected as soon as a majority agrees. Without
// readings from a majority of the voters, Guess does nothing and returns false.
func (c *Clock) Guess(readings []Reading, voters int) bool {
	readings = slices.DeleteFunc(slices.Clone(readings), func(r Reading) bool { return r.Wall == 0 && r.Cluster != 0 }) // those of standbys
	if len(readings) <= voters/2 {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	steady := c.steady()
	own := c.line.Load().at(steady) - int64(steady)
	earliest, latest := int64(math.MaxInt64), own
	for _, r := range readings {
		latest = max(latest, r.Wall)
		if r.Wall > own-int64(mostDoubt) {
			earliest = min(earliest, r.Wall)
		}
	}
	if earliest != math.MaxInt64 {
		c.forward(earliest - own)
		own = max(own, earliest)
	}
	c.doubt.Store(min(latest-own, int64(mostDoubt)))
	return true
}

// forward moves the clock forward, and never back.
func (c *Clock) forward(by int64) {
	if by <= 0 {
		return
	}
	steady := c.steady()
	c.line.Store(&timeline{from: steady, time: c.line.Load().at(steady) + by})
}

// drift makes the clock run faster or slower until the next comparison. The first argument is how
// far the clock is behind, negative if it is ahead. The second argument limits the correction.
func (c *Clock) drift(behind int64, most time.Duration) {
	steady := c.steady()
	c.line.Store(&timeline{from: steady, time: c.line.Load().at(steady), slew: min(max(behind, -int64(most)), int64(most))})
}

// Warn logs from time to time that this machine's clock is wrong, and once when it is right again.
func (c *Clock) Warn(correction time.Duration) {
	offset := c.Offset(correction)
	right := Near(offset)
	now := c.steady()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case right && c.warned != 0:
		c.log.Info("this machine's clock is right again")
		c.warned = 0
	case !right && (c.warned == 0 || now-c.warned >= reminder):
		c.log.Warn("this machine's clock is wrong; keys expire by the cluster's clock", "ahead", offset.Round(time.Millisecond))
		c.warned = now
	}
}

func median(values []int64) int64 {
	slices.Sort(values)
	return values[len(values)/2]
}

// majority returns the median of the voters' clocks, and whether more than half of the voters agree
// with it.
func majority(clocks []int64, voters int) (int64, bool) {
	if len(clocks) <= voters/2 {
		return 0, false
	}
	middle, agree := median(clocks), 0
	for _, c := range clocks {
		if c-middle <= int64(tolerance) && middle-c <= int64(tolerance) {
			agree++
		}
	}
	return middle, agree > voters/2
}

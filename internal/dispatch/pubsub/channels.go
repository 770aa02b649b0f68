package pubsub

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

const (
	// MaxSubscriptions limits the subscriptions of one connection.
	MaxSubscriptions = 100_000
	// MaxPatterns limits the different patterns of one node, because a message may be compared
	// with each.
	MaxPatterns = 10_000
)

// channels has the subscriptions of all listeners.
type channels struct {
	topics      [Shard + 1]map[string]*topic // by kind and name
	patterns    prefixIndex[*topic]          // by the literal text with which they begin
	subscribers int
}

// topic is a channel or a pattern that has subscribers.
type topic struct {
	name    string
	pattern *glob.Pattern
	count   int64                // its subscriptions
	after   map[*Listener]uint64 // the last entry before each subscription to this node
}

func (c *channels) init() {
	for kind := range c.topics {
		c.topics[kind] = map[string]*topic{}
	}
}

// change adds to the count of a topic, and returns the topic. A topic exists while it is counted.
// The caller must have checked the length of a pattern.
func (c *channels) change(kind Kind, name string, more int64) *topic {
	t := c.topics[kind][name]
	if t == nil {
		t = &topic{name: name}
		c.topics[kind][name] = t
		if kind == Pattern {
			t.pattern, _ = glob.New([]byte(name))
			c.patterns.add(string(glob.Prefix([]byte(name))), t)
		}
	}
	if t.count += more; t.count == 0 {
		delete(c.topics[kind], name)
		if kind == Pattern {
			c.patterns.remove(string(glob.Prefix([]byte(name))), t)
		}
	}
	return t
}

func (c *channels) count(kind Kind, name string) int64 {
	if t := c.topics[kind][name]; t != nil {
		return t.count
	}
	return 0
}

// subscriptionBytes returns roughly the memory that a subscription takes.
func subscriptionBytes(kind Kind, name string) int64 {
	n := int64(2*len(name) + 400)
	if kind == Pattern {
		n += int64(len(name)/64+1) * 256 * 8 // the table of a glob.Pattern
	}
	return n
}

// Count returns the number of subscriptions of one kind.
func (l *Listener) Count(kind Kind) int { return len(l.subscriptions[kind]) }

// Subscribed reports whether the listener has any subscription.
func (l *Listener) Subscribed() bool { return l.Count(Channel)+l.Count(Pattern)+l.Count(Shard) > 0 }

// Subscriptions returns the names of the subscriptions of one kind, in order.
func (l *Listener) Subscriptions(kind Kind) []string {
	return slices.Sorted(maps.Keys(l.subscriptions[kind]))
}

// CheckSubscribe returns an error if subscribing to all the names would exceed a limit. Listeners
// that subscribe at the same time may exceed MaxPatterns together.
func (l *Listener) CheckSubscribe(kind Kind, names [][]byte) error {
	longest := command.MaxChannelBytes
	if kind == Pattern {
		longest = glob.MaxBytes
	}
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	own, ofNode := l.Count(Channel)+l.Count(Pattern)+l.Count(Shard), len(l.hub.channels.topics[Pattern])
	for _, name := range names {
		if _, has := l.subscriptions[kind][string(name)]; has {
			continue
		}
		if own++; kind == Pattern && l.hub.channels.topics[Pattern][string(name)] == nil {
			ofNode++
		}
		switch {
		case len(name) > longest:
			return fmt.Errorf("a name of %d bytes is too long, the limit is %d", len(name), longest)
		case own > MaxSubscriptions:
			return fmt.Errorf("too many channels for one connection, the limit is %d", MaxSubscriptions)
		case kind == Pattern && ofNode > MaxPatterns:
			return fmt.Errorf("too many different patterns on this node, the limit is %d", MaxPatterns)
		}
	}
	return nil
}

// Subscribe adds a subscription that CheckSubscribe has accepted.
func (l *Listener) Subscribe(kind Kind, name string) {
	l.subscribe(kind, name, !note.OfSentinel([]byte(name)))
}

// SubscribeToNode is Subscribe for a subscription that gets only announcements.
func (l *Listener) SubscribeToNode(kind Kind, name string) { l.subscribe(kind, name, false) }

// HearsLog reports whether the listener has a subscription that gets more than announcements.
func (l *Listener) HearsLog(kind Kind, name string) bool { return l.subscriptions[kind][name] }

func (l *Listener) subscribe(kind Kind, name string, fromLog bool) {
	had, has := l.subscriptions[kind][name]
	if has && (had || !fromLog) {
		return
	}
	if !has {
		l.owner.Hold(subscriptionBytes(kind, name))
		l.hub.subscribed.Add(1)
	}
	h, c := l.hub, &l.hub.channels
	h.mu.Lock()
	defer h.mu.Unlock()
	if !l.Subscribed() {
		c.subscribers++
	}
	if l.subscriptions[kind] == nil {
		l.subscriptions[kind] = map[string]bool{}
	}
	l.subscriptions[kind][name] = fromLog
	if fromLog {
		l.fromFeed++
	}
	t := c.topics[kind][name]
	if !has {
		t = c.change(kind, name, 1)
		h.subscriberCounts.changedLocked(kind, name)
	}
	if t.after == nil {
		t.after = map[*Listener]uint64{}
	}
	h.enlistLocked(l)
	if t.after[l] = announcement - 1; fromLog {
		t.after[l] = h.position()
	}
}

// Unsubscribe ends a subscription, if there is one. Its messages that wait stay in the queue.
func (l *Listener) Unsubscribe(kind Kind, name string) {
	fromLog, has := l.subscriptions[kind][name]
	if !has {
		return
	}
	l.owner.Hold(-subscriptionBytes(kind, name))
	h, c := l.hub, &l.hub.channels
	h.mu.Lock()
	defer h.mu.Unlock()
	if delete(l.subscriptions[kind], name); l.Count(kind) == 0 {
		l.subscriptions[kind] = nil // a map never shrinks
	}
	if !l.Subscribed() {
		c.subscribers--
	}
	if fromLog {
		l.fromFeed--
	}
	delete(c.change(kind, name, -1).after, l)
	h.subscriberCounts.changedLocked(kind, name)
	h.subscribed.Add(-1)
	h.enlistLocked(l)
}

// each calls fn for the topics that get the messages of a channel or a shard channel.
func (c *channels) each(kind Kind, channel []byte, fn func(*topic)) {
	if t := c.topics[kind][string(channel)]; t != nil {
		fn(t)
	}
	if kind == Channel {
		c.patterns.each(channel, func(t *topic) {
			if t.pattern.Match(channel) {
				fn(t)
			}
		})
	}
}

// passLocked queues the messages for a note of an entry.
func (h *Hub) passLocked(index uint64, n *note.Note) {
	switch n.Kind {
	case note.Message:
		h.sendLocked(index, Channel, n.Name, n.Body, nil)
	case note.ShardMessage:
		h.sendLocked(index, Shard, n.Name, n.Body, nil)
	case note.Event:
		db, on := n.Where()
		var room [128]byte
		channel := func(prefix string, name []byte) []byte {
			return append(append(strconv.AppendUint(append(room[:0], prefix...), db, 10), "__:"...), name...)
		}
		if on&note.OnKeyspace != 0 {
			h.sendLocked(index, Channel, channel("__keyspace@", n.Body), n.Name, nil)
		}
		if on&note.OnKeyevent != 0 {
			h.sendLocked(index, Channel, channel("__keyevent@", n.Name), n.Body, nil)
		}
	}
}

// announcement is the index of a message that is in no entry.
const announcement = math.MaxUint64

// sendLocked queues a message for those who subscribed before its entry. They share one copy of it,
// so that a short message does not keep a long entry in memory. A nil to selects all of them.
func (h *Hub) sendLocked(index uint64, kind Kind, channel, payload []byte, to func(Audience) bool) {
	var both []byte
	h.channels.each(kind, channel, func(t *topic) {
		if both == nil {
			both = slices.Concat(channel, payload)
		}
		m := Message{Kind: kind, Channel: both[:len(channel)], Payload: both[len(channel):]}
		if t.pattern != nil {
			m.Kind, m.Pattern = Pattern, t.name
		}
		for l, after := range t.after {
			if index > after && (to == nil || to(l.Audience)) {
				l.pushLocked(m)
			}
		}
	})
}

// Audience says how a subscriber has connected, and so which addresses it can use.
type Audience struct {
	TLS       bool
	PlainAddr string // see dispatch.PlainAddr
}

// Announce sends a message of this node to those of its own subscribers that to selects.
func (h *Hub) Announce(channel, message string, to func(Audience) bool) {
	h.mu.Lock()
	defer h.unlock()
	h.sendLocked(announcement, Channel, []byte(channel), []byte(message), to)
}

// Any reports whether any node has a subscription. It is fast.
func (h *Hub) Any() bool { return h.subscribed.Load() > 0 }

// Answer returns the reply to PUBSUB, or to a PUBLISH or SPUBLISH that has succeeded. It counts the
// subscribers of all nodes.
func (h *Hub) Answer(call command.Call) command.Reply {
	args, kind := call.Args, Channel
	if name := call.Spec.Name; name == "spublish" || name == "pubsub|shardchannels" || name == "pubsub|shardnumsub" {
		kind = Shard
	}
	switch call.Spec.Name {
	case "publish", "spublish":
		return command.Int(h.receivers(kind, args[1]))
	case "pubsub|numpat":
		return command.Int(int64(len(h.names(Pattern))))
	case "pubsub|numsub", "pubsub|shardnumsub":
		return h.countEach(kind, args[2:])
	}
	if len(args) > 3 {
		return command.WrongSubcommand("PUBSUB", args[1])
	}
	text := []byte("*")
	if len(args) == 3 {
		text = args[2]
	}
	pattern, ok := glob.New(text)
	if !ok {
		return command.Err(fmt.Sprintf("ERR the pattern is too long, the limit is %d bytes", glob.MaxBytes))
	}
	var found command.Strings
	for _, name := range h.names(kind) {
		if pattern.Match([]byte(name)) {
			found.Add([]byte(name))
		}
	}
	return found.Reply()
}

// names returns the topics of one kind that have subscribers, in order.
func (h *Hub) names(kind Kind) []string {
	h.mu.Lock()
	names := slices.AppendSeq(slices.Collect(maps.Keys(h.channels.topics[kind])), maps.Keys(h.subscriberCounts.elsewhere.topics[kind]))
	h.mu.Unlock()
	slices.Sort(names)
	return slices.Compact(names)
}

// receivers counts how often a message on the channel is delivered.
func (h *Hub) receivers(kind Kind, channel []byte) (n int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	add := func(t *topic) { n += t.count }
	h.channels.each(kind, channel, add)
	h.subscriberCounts.elsewhere.each(kind, channel, add)
	return n
}

func (h *Hub) countEach(kind Kind, names [][]byte) command.Reply {
	counts := make([]command.Reply, 0, 2*len(names))
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, name := range names {
		n := h.channels.count(kind, string(name)) + h.subscriberCounts.elsewhere.count(kind, string(name))
		counts = append(counts, command.Bulk(name), command.Int(n))
	}
	return command.Array(counts...)
}

package etcd

import (
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

func span(key, end string) mvcc.Span { return mvcc.Span{Key: []byte(key), End: []byte(end)} }

// Each case has two watches that differ in one field. They get one batch, from the tail or from the
// disk, and either of them may be the first.
func TestWatchesThatDifferInOneFieldGetTheirOwnEvents(t *testing.T) {
	base := watch{Span: span("a", "c"), next: 2, previous: true}
	all := []string{"2 a=1", "3 b=1", "4 a=2 after 1", "5 b= after 1"}
	for name, c := range map[string]struct {
		change func(*watch)
		want   []string
	}{
		"nothing":         {func(*watch) {}, all},
		"key":             {func(w *watch) { w.Key = []byte("b") }, []string{all[1], all[3]}},
		"end":             {func(w *watch) { w.End = []byte("b") }, []string{all[0], all[2]}},
		"no puts":         {func(w *watch) { w.noPut = true }, all[3:]},
		"no deletions":    {func(w *watch) { w.noDelete = true }, all[:3]},
		"previous values": {func(w *watch) { w.previous = false }, []string{"2 a=1", "3 b=1", "4 a=2", "5 b="}},
		"start":           {func(w *watch) { w.next = 4 }, all[2:]},
		"compaction":      {func(w *watch) { w.compacted = 4 }, []string{"2 a=1", "3 b=1", "4 a=2", all[3]}},
	} {
		other := base
		c.change(&other)
		for _, behind := range []bool{false, true} {
			if got, gotOther := eventsOfTwo(t, base, other, behind); !slices.Equal(got, all) || !slices.Equal(gotOther, c.want) {
				t.Errorf("%s, behind %t: the first watch has got %q, and the changed one %q", name, behind, got, gotOther)
			}
			if gotOther, got := eventsOfTwo(t, other, base, behind); !slices.Equal(got, all) || !slices.Equal(gotOther, c.want) {
				t.Errorf("%s, behind %t: the changed watch has got %q, and the second one %q", name, behind, gotOther, got)
			}
		}
	}
}

func eventsOfTwo(t *testing.T, a, b watch, behind bool) (ofA, ofB []string) {
	r := newRig(t)
	write := func() {
		r.history.put("a", "1")
		r.history.put("b", "1")
		r.history.put("a", "2")
		r.history.put("b", "")
	}
	if behind {
		write()
	}
	c := r.newClient()
	first, second := c.begin(a), c.begin(b)
	if !behind {
		write()
	}
	r.follow()
	c.step()
	return c.events(first), c.events(second)
}

func TestEqualWatchesShareOneDelivery(t *testing.T) {
	c := newRig(t).newClient()
	r := &round{stream: c.stream, from: 5}
	defer r.free()
	e := newEvent(&mvcc.Event{KeyValue: mvcc.KeyValue{Key: []byte("a"), Mod: 5, Version: 1}})
	for before := range int64(4) { // what lies before the batch makes no difference
		r.offer(e, &watch{Span: span("a", ""), next: 2 + before, compacted: before, fragment: before == 1})
	}
	if len(r.deliveries) != 1 || len(r.deliveries[0].events) != 1 {
		t.Errorf("%d deliveries, the first with %d events", len(r.deliveries), len(r.deliveries[0].events))
	}
}

func TestOnlyTheWatchThatAsksGetsSharedEventsInFragments(t *testing.T) {
	r := newRig(t)
	r.server.SetLimits(8<<10, DefaultMaxTxnOps)
	c := r.newClient()
	whole, inParts := c.begin(watch{Span: span("a", ""), next: 2}), c.begin(watch{Span: span("a", ""), next: 2, fragment: true})
	for range 10 {
		r.history.put("a", strings.Repeat("v", 2000))
	}
	r.follow()
	c.step()
	responses := map[int64]int{}
	for _, response := range c.got {
		responses[response.WatchId]++
	}
	if responses[whole.id] != 1 || responses[inParts.id] < 3 || len(c.events(whole)) != 10 || !slices.Equal(c.events(whole), c.events(inParts)) {
		t.Errorf("the responses by watch are %v, with %q and %q", responses, c.events(whole), c.events(inParts))
	}
}

func TestWatchGoesOnAndMemoryIsFreedWhenItsTwinEnds(t *testing.T) {
	r := newRig(t)
	c := r.newClient()
	first, second := c.begin(watch{Span: span("a", ""), next: 2}), c.begin(watch{Span: span("a", ""), next: 2})
	for _, value := range []string{"1", "2"} {
		r.history.put("a", strings.Repeat(value, 5000)) // smaller buffers do not count
		r.follow()
		c.step()
		if first.in != nil {
			c.remove(first)
		}
	}
	if got, want := c.events(second), []string{"2 a=11111", "3 a=22222"}; !slices.Equal(got, want) || !slices.Equal(c.events(first), want[:1]) {
		t.Errorf("the watch has got %q, and its twin %q", got, c.events(first))
	}
	if c.close(); c.conn.owner.Memory.Held() != 0 {
		t.Errorf("the closed stream holds %d bytes", c.conn.owner.Memory.Held())
	}
}

// Nodes note under a watch's name that it had no events, and move others of that name past them.
func TestWatchesShareQuietRevisionsOnlyIfTheyWantTheSameEvents(t *testing.T) {
	base := watch{Span: span("a", "c")}
	for _, other := range []watch{
		{Span: span("b", "c")}, {Span: span("a", "d")}, {Span: span("ac", "")}, {Span: base.Span, noPut: true}, {Span: base.Span, noDelete: true},
	} {
		if other.name() == base.name() {
			t.Errorf("%+v has the name of %+v", other, base)
		}
	}
	if same := (watch{Span: base.Span, previous: true, next: 9}); same.name() != base.name() {
		t.Error("a watch that is opened again has another name")
	}
}

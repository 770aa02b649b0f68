package etcd

import (
	"slices"
	"testing"
)

func TestStreamsShareOneReadOfEachEvent(t *testing.T) {
	r := newRig(t)
	plain, withPrevious := r.newClient(), r.newClient()
	a, b := plain.begin(watch{Span: span("a", ""), next: 2}), withPrevious.begin(watch{Span: span("a", ""), next: 2, previous: true})
	r.history.put("a", "1")
	r.history.put("a", "2")
	r.follow()
	plain.step()
	withPrevious.step()
	if !slices.Equal(plain.events(a), []string{"2 a=1", "3 a=2"}) || !slices.Equal(withPrevious.events(b), []string{"2 a=1", "3 a=2 after 1"}) {
		t.Errorf("the streams have got %q and %q", plain.events(a), withPrevious.events(b))
	}
	if r.history.reads != 2 {
		t.Errorf("2 events took %d reads", r.history.reads)
	}
}

func TestTailWakesOnlyTheStreamsThatAnEventHits(t *testing.T) {
	r := newRig(t)
	hit, other := r.newClient(), r.newClient()
	hit.begin(watch{Span: span("a", ""), next: 2})
	other.begin(watch{Span: span("b", ""), next: 2})
	r.history.put("a", "1")
	r.follow()
	if len(hit.sub.woken) != 1 || len(other.sub.woken) != 0 {
		t.Errorf("the stream of the key has %d signals, and the other one %d", len(hit.sub.woken), len(other.sub.woken))
	}
}

func TestSlowStreamMissesNothingThatOthersHaveHad(t *testing.T) {
	r := newRig(t)
	quick, slow := r.newClient(), r.newClient()
	a, b := quick.begin(watch{Span: span("a", ""), next: 2}), slow.begin(watch{Span: span("a", ""), next: 2})
	for _, key := range []string{"other", "a", "other", "a"} {
		r.history.put(key, "v")
		r.follow()
		quick.step()
	}
	slow.step()
	if want := []string{"3 a=v", "5 a=v"}; !slices.Equal(quick.events(a), want) || !slices.Equal(slow.events(b), want) {
		t.Errorf("the quick stream has got %q, and the slow one %q", quick.events(a), slow.events(b))
	}
}

func TestWatchThatCatchesUpRepeatsNothingForTheOthersOfItsStream(t *testing.T) {
	r := newRig(t)
	c := r.newClient()
	early := c.begin(watch{Span: span("a", ""), next: 2})
	r.history.put("a", "1")
	r.follow()
	c.step()
	late := c.begin(watch{Span: span("a", ""), next: 2})
	for _, value := range []string{"2", "3"} {
		r.history.put("a", value)
		r.follow()
		c.step()
	}
	if want := []string{"2 a=1", "3 a=2", "4 a=3"}; !slices.Equal(c.events(early), want) || !slices.Equal(c.events(late), want) {
		t.Errorf("the early watch has got %q, and the late one %q", c.events(early), c.events(late))
	}
}

func TestClosedStreamLeavesNoMemoryWhileNothingIsWritten(t *testing.T) {
	r := newRig(t)
	tail := r.server.tail
	closed, open := tail.subscribe(), tail.subscribe()
	closed.look(2)
	open.look(2)
	closed.close()
	if slices.Contains(tail.hit, closed) {
		t.Error("the tail keeps a closed subscription")
	}
	r.history.put("a", "1")
	r.follow()
	if len(open.woken) != 1 {
		t.Error("the next revision has not woken the stream that still waits for it")
	}
}

package pubsub

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestOtherNodesCountASubscriptionOnceItHasSpread(t *testing.T) {
	withHub(t, func(t *testing.T, _ *fakeFeed, connect func() *conn) {
		c := connect()
		here, there := c.hub, New(c.hub.cfg)
		const many = 1000 // more than one answer
		for i := range many {
			c.Subscribe(Channel, strconv.Itoa(i)+strings.Repeat("x", 500))
		}
		var broken, hangs atomic.Bool
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go there.CountOthers(ctx, func() []string { return []string{"here"} }, func(ctx context.Context, _ string, request []byte) ([]byte, error) {
			time.Sleep(time.Millisecond)
			answer, err := here.TellCounts(ctx, "there", request)
			for hangs.Load() {
				time.Sleep(time.Millisecond)
			}
			if broken.Load() {
				return nil, errors.New("the answer is lost")
			}
			return answer, err
		})
		want := func(when string, channels int, receivers int64) {
			t.Helper()
			if got, n := len(there.names(Channel)), there.receivers(Channel, []byte("news")); got != channels || n != receivers {
				t.Fatalf("%s: %d channels and %d receivers, want %d and %d", when, got, n, channels, receivers)
			}
		}
		synctest.Wait()
		time.Sleep(time.Second)
		c.Subscribe(Pattern, "n*")
		connect().Subscribe(Channel, "news")
		here.Spread(ctx)
		want("after Spread", many+1, 2)

		hangs.Store(true)
		c.Unsubscribe(Pattern, "n*")
		begin := time.Now() // of the test's own clock
		here.Spread(ctx)
		c.Subscribe(Channel, "news")
		if here.Spread(ctx); time.Since(begin) != spreadTime {
			t.Errorf("two subscriptions have waited %v for a node that hangs", time.Since(begin))
		}
		broken.Store(true)
		hangs.Store(false)
		time.Sleep(time.Second)
		want("without a connection", 0, 0)
		broken.Store(false)
		time.Sleep(time.Minute)
		want("with a new connection", many+1, 2)
		stop()
		time.Sleep(time.Second)
		if there.Any() {
			t.Error("a hub that has stopped counting has subscribers")
		}
	})
}

func TestWriteWaitsOnlyForSubscriptionsThatCanHearIt(t *testing.T) {
	withHub(t, func(t *testing.T, _ *fakeFeed, connect func() *conn) {
		h := connect().hub
		for _, test := range []struct {
			kind             Kind
			name             string
			publishes, waits bool
		}{
			{Channel, "news", true, true}, {Channel, "news", false, false}, {Pattern, "n*", false, false},
			{Channel, "__keyspace@0__:k", false, true}, {Pattern, "*", false, true},
		} {
			begin := time.Now() // of the test's own clock
			time.AfterFunc(time.Second, h.Arrive(test.kind, [][]byte{[]byte(test.name)}))
			if h.AwaitArrivals(t.Context(), test.publishes); time.Since(begin) > 0 != test.waits {
				t.Errorf("%+v: waited for %v", test, time.Since(begin))
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func FuzzCounts(f *testing.F) {
	f.Add([]byte("12345678\x01\x02\x01\x03\x02n*\x00"))
	f.Add([]byte("12345678\x00\x02\x09\x03\x02n*\x00"))
	f.Fuzz(func(t *testing.T, answer []byte) {
		h, counts := New(Config{}), map[topicID]int64{}
		_ = h.hear(counts, answer) // whatever it has accepted must go again
		if h.forget(counts); h.Any() || len(h.names(Channel))+len(h.names(Pattern))+len(h.names(Shard)) > 0 {
			t.Error("counts are left")
		}
	})
}

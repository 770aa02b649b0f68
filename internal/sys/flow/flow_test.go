package flow

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

const ms = time.Millisecond

func TestWindowHoldsWhatArrivesInTime(t *testing.T) { vtime.Test(t, testWindow) }

func testWindow(t *testing.T) {
	w := NewWindow(8 << 20)
	for _, step := range []struct {
		what string
		f    Flight
		want int
	}{
		{"a small entry meets a pause", Flight{Bytes: 100, Took: time.Second, Usual: time.Nanosecond}, firstBytes},
		{"a fast way", Flight{Bytes: 128 << 10, Took: ms}, 8 << 20},
		{"a flight that is just in time", Flight{Bytes: 128 << 10, Took: 100 * ms}, 8 << 20},
		{"the way has become slow", Flight{Bytes: 2 << 20, Took: 400 * ms}, 1 << 20},
		{"it stays slow", Flight{Bytes: 1 << 20, Took: 125 * ms}, 838860},
		{"our own queue lengthens the round trips", Flight{Bytes: 1 << 20, Took: 125 * ms, Usual: time.Second}, 838860},
		{"the receiver has a queue", Flight{Bytes: 1 << 20, Took: time.Second, Queued: 1900 * ms}, 2 << 20},
		{"a long pause", Flight{Bytes: 100 << 10, Took: time.Minute}, LeastBytes},
		{"the queue is not forgotten yet", Flight{Bytes: 100 << 10, Took: time.Second, Usual: 1300 * ms}, LeastBytes},
		{"syncs have become slow", Flight{Bytes: 1 << 20, Took: time.Second, Usual: 1300 * ms}, 4 << 20},
	} {
		time.Sleep(quietTime * 2 / 3)
		w.Note(step.f)
		if got := w.Bytes(); got != step.want {
			t.Errorf("%s: %d bytes, want %d", step.what, got, step.want)
		}
	}
	if near, far := w.TimeFor(4<<20), w.TimeFor(8<<20); near != 0 || far != 8*time.Second {
		t.Errorf("a window takes %v, and two take %v", near, far)
	}
}

func TestWindowOpensIfItsFirstAnswerComesAmongOthers(t *testing.T) {
	w := NewWindow(8 << 20)
	w.Note(Flight{Bytes: 128 << 10, Took: 200 * ms, Usual: 100 * ms})
	w.Note(Flight{Bytes: 256 << 10, Took: 400 * ms}) // for a moment, nobody knows the usual time
	if got := w.Bytes(); got != 256<<10 {
		t.Errorf("the window has %d bytes", got)
	}
}

func TestLargeValuesDoNotPileUpBeforeSmallWritesOnASlowLink(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		w := NewWindow(8 << 20)
		send := func(took, small, usual time.Duration) int {
			for end := time.Now().Add(2*quietTime + time.Second); time.Now().Before(end); {
				w.Note(Flight{Bytes: 100, Alone: true, Took: small, Usual: usual})
				time.Sleep(took)
				w.Note(Flight{Bytes: 128 << 10, Alone: true, Took: took, Usual: usual})
			}
			return w.Bytes()
		}
		send(210*ms, ms, ms)
		if got := send(210*ms, 5*ms, 60*ms); got != LeastBytes {
			t.Errorf("round trips wait behind the values, and the window has %d bytes", got)
		}
		if got := send(250*ms, 50*ms, 50*ms); got != 128<<10 {
			t.Errorf("the route has become longer, and the window has %d bytes", got)
		}
	})
}

func TestQueueAtTheReceiverPutsNoBurstOnTheLink(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const bytes = 64 << 10
		g, never := NewGate(8<<20), time.Now().Add(time.Hour)
		first := g.Enter(t.Context(), time.Now(), never, bytes)
		time.Sleep(2 * time.Second)
		first.Arrive(ms, time.Minute)
		began, left := time.Now(), make(chan time.Duration)
		for range 5 {
			go func() {
				g.Enter(t.Context(), time.Now(), never, bytes)
				left <- time.Since(began)
			}()
		}
		for i, want := range []time.Duration{0, 0, time.Second, 2 * time.Second, 3 * time.Second} {
			if got := <-left; got != want {
				t.Errorf("message %d has left after %v, want %v", i, got, want)
			}
		}
	})
}

// fillLane puts two messages in flight, which are each larger than the window.
func fillLane(t *testing.T, g *Gate, bytes int) (first, second *Pass) {
	enter := func() *Pass { return g.Enter(t.Context(), time.Now(), time.Now().Add(time.Hour), bytes) }
	opener, next := enter(), make(chan *Pass)
	go func() { next <- enter() }()
	synctest.Wait()
	opener.Cancel()
	return <-next, enter()
}

// Two such messages at once would delay a heartbeat by more than the leader's lease.
func TestFirstLargeMessageAfterAPauseGoesAlone(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := NewGate(8 << 20)
		enter := func() *Pass { return g.Enter(t.Context(), time.Now(), time.Now().Add(time.Second), firstBytes) }
		for burst := range 2 {
			alone := enter()
			if enter() != nil {
				t.Fatalf("burst %d begins with two messages", burst)
			}
			alone.Cancel()
			first, second := fillLane(t, g, firstBytes)
			first.Cancel()
			second.Cancel()
		}
	})
}

func TestSmallMessagePassesLargeOnesThatWait(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g, never := NewGate(8<<20), time.Now().Add(time.Hour)
		first, second := fillLane(t, g, 2<<20)
		if g.Enter(t.Context(), time.Now(), time.Now().Add(time.Second), 2<<20) != nil {
			t.Fatal("a third large message has left")
		}
		left := make(chan int, 2)
		for i := range 2 {
			go func() {
				g.Enter(t.Context(), time.Now(), never, 2<<20)
				left <- i
			}()
			synctest.Wait()
		}
		if g.Enter(t.Context(), time.Now(), never, 10).Waited() {
			t.Error("a small message has waited")
		}
		for want, pass := range []*Pass{first, second} {
			pass.Arrive(0, 0)
			pass.Cancel()
			synctest.Wait()
			if len(left) != 1 || <-left != want {
				t.Fatalf("answer %d has not let just the next message leave", want)
			}
		}
	})
}

func TestPortWaitsForUsersAndNotForSilentConnections(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var l Logins
		awaitRoom := func(pending int) time.Duration {
			began := time.Now()
			l.AwaitRoom(context.Background(), func() (int, int) { return pending, 10 })
			return time.Since(began)
		}
		if first, next := awaitRoom(10), awaitRoom(10); first != mostLoginWait || next != 0 {
			t.Errorf("beside silent connections, it waits %v, and then %v", first, next)
		}
		l.Note()
		if took := awaitRoom(9) + awaitRoom(10); took != waitPerLogin {
			t.Errorf("one user among them makes it wait %v", took)
		}
		if took := awaitRoom(5) + awaitRoom(10); took != mostLoginWait {
			t.Errorf("the next crowd gets %v", took)
		}
	})
}

func TestMessageThatIsTriedAgainKeepsItsPlace(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const bytes = 2 << 20
		g, first := NewGate(bytes), time.Now()
		never := first.Add(time.Hour)
		flying, _ := fillLane(t, g, bytes)
		left := make(chan string, 3)
		enter := func(name string, since time.Time) {
			go func() {
				pass := g.Enter(t.Context(), since, never, bytes)
				left <- name
				pass.Cancel()
			}()
			time.Sleep(time.Second)
		}
		enter("older", first.Add(-time.Second))
		enter("newer", time.Now())
		enter("again", first)
		flying.Cancel()
		if order := <-left + " " + <-left + " " + <-left; order != "older again newer" {
			t.Errorf("the messages have left in the order %s", order)
		}
	})
}

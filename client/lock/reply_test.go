package lock

import (
	"testing"
	"time"
)

func TestAnswerOfAWaiterIsParsed(t *testing.T) {
	got, err := parseAnswer([]any{int64(-1), int64(250), int64(7), int64(41), int64(1)})
	want := answer{token: -1, pause: 250 * time.Millisecond, ticket: 7, revision: 41, first: true}
	if err != nil || got != want || !got.inLine() {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestMalformedAnswerGivesNoLock(t *testing.T) {
	zero := int64(0)
	for _, reply := range []any{nil, "OK", []any{zero}, []any{"9", zero, zero, zero, zero}, []any{zero, zero, zero, zero, zero, zero}} {
		if a, err := parseAnswer(reply); err == nil || a.holds {
			t.Errorf("%v: got %+v, %v", reply, a, err)
		}
	}
}

func TestOnlyANotifiedPlaceEndsAWait(t *testing.T) {
	for _, c := range []struct {
		place    string
		want     notification
		notified bool
	}{
		{place: "3 keep"},
		{place: placeLeft},
		{place: "3 keep 0", want: notification{attempt: 3}, notified: true},
		{place: "3 drop 1099511627777", want: notification{attempt: 3, token: 1099511627777}, notified: true},
	} {
		if got, notified := parseNotification([]byte(c.place)); got != c.want || notified != c.notified {
			t.Errorf("%q: got %+v, %t; want %+v, %t", c.place, got, notified, c.want, c.notified)
		}
	}
}

package client

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestErrorsSayWhatToDo(t *testing.T) {
	broken := errors.New("EOF")
	for _, test := range []struct {
		err  error
		want string
	}{
		{&UnknownError{`INCR "n"`, broken}, `client: INCR "n" may or may not have been applied: EOF; it may still be on its way: wait a few seconds, and read the key before you write again`},
		{
			&UnknownError{`INCR "n"`, errors.New("UNKNOWN it may have been; read the key before you retry")},
			`client: INCR "n" may or may not have been applied: UNKNOWN it may have been; read the key before you retry`,
		},
		{
			&UnknownError{`RAFTCASK "REMOVE"`, broken},
			`client: RAFTCASK "REMOVE" may or may not have been applied: EOF; it may still be on its way: wait a few seconds, and look at "raftcask cluster members" before you try again`,
		},
		{
			&UnknownError{`RAFTCASK "REMOVE"`, errors.New(`UNKNOWN time is over; look at "raftcask cluster members" before you try again`)},
			`client: RAFTCASK "REMOVE" may or may not have been applied: UNKNOWN time is over; look at "raftcask cluster members" before you try again`,
		},
		{
			&NotAppliedError{`INCR "n"`, 3, 1500 * time.Millisecond, broken},
			`client: INCR "n" was not applied: gave up after 3 tries in 1.5s: EOF; it is safe to try again`,
		},
		{&NotAppliedError{"FLUSHALL", 0, 0, broken}, "client: FLUSHALL was not applied: gave up before the first try: EOF; it is safe to try again"},
		{
			&UnavailableError{`GET "k"`, 1, time.Second, broken},
			`client: GET "k" was not answered: gave up after 1 try in 1s: EOF; check that a majority of the nodes is up and reachable, and that the client has the addresses of all nodes`,
		},
		{&ServerError{`GET "k"`, "WRONGTYPE no"}, `client: GET "k": WRONGTYPE no`},
	} {
		if got := test.err.Error(); got != test.want {
			t.Errorf("got  %s\nwant %s", got, test.want)
		}
		if strings.Contains(test.want, "EOF") && !errors.Is(test.err, broken) {
			t.Errorf("%v does not unwrap to its cause", test.err)
		}
	}
}

// TestLookingAtTheClusterIsNoWrite: the SDK treats STATUS and MEMBERS as reads, so their outcome is
// never unknown.
func TestLookingAtTheClusterIsNoWrite(t *testing.T) {
	for sub, write := range map[string]bool{"STATUS": false, "members": false, "REMOVE": true, "TRANSFER": true} {
		r, err := parse([]any{"RAFTCASK", sub})
		if err != nil || r.read == write {
			t.Errorf("RAFTCASK %s: read %v, %v", sub, r.read, err)
		}
	}
}

// TestScriptCannotPretendThatItWasNotApplied: if an error of a script says "not applied", nodes put
// "the script says" in front. Before this was fixed, the SDK looked only at the end of the error,
// and sent the script again.
func TestScriptCannotPretendThatItWasNotApplied(t *testing.T) {
	c := &conn{node: &node{addr: "n"}}
	for text, want := range map[string]fate{
		"ERR not applied: full" + outOfOrder:                  notApplied,
		"ERR the script says: not applied: full" + outOfOrder: refused,
	} {
		if got := c.classify(errorReply(text)).fate; got != want {
			t.Errorf("%s: %d, want %d", text, got, want)
		}
	}
}

// A script may return a long error. Such an error must not end the connection, because other
// callers use the connection too.
func TestLongErrorIsAnAnswer(t *testing.T) {
	f := newFake(t)
	long := "ERR " + strings.Repeat("x", 100_000)
	f.replies("EVALSHA", "-"+long+"\r\n")
	_, err := newClient(t, []*fakeNode{f}).Eval(t.Context(), NewScript(""), nil)
	if answer, ok := errors.AsType[*ServerError](err); !ok || answer.Text != long {
		t.Errorf("got %.200v", err)
	}
}

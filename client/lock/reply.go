package lock

// The script (script.go) tells a claim its state in three forms. This file describes each, and
// parses it. Programs of different releases share locks, so the form of a place must never change.

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// answer is the reply of the script's function attempt, which is a list of five integers:
//
//	token      the fencing token; 0 if the claim holds the lock without one yet; -1 if it does not
//	pause      the milliseconds after which the lock may be free without notice
//	ticket     the claim's position in the line, or 0 if it has no place
//	revision   a revision from before the attempt; not positive if it is unknown
//	first      1 if no other place is ahead of the claim's, else 0
type answer struct {
	holds    bool
	token    int64
	pause    time.Duration
	ticket   int64
	revision int64
	first    bool
}

func parseAnswer(reply any) (answer, error) {
	var fields [5]int64
	list, _ := reply.([]any)
	ok := len(list) == len(fields)
	for i := 0; ok && i < len(fields); i++ {
		fields[i], ok = list[i].(int64)
	}
	if !ok {
		return answer{}, fmt.Errorf("unexpected answer %.100v", reply)
	}
	token, pauseMillis, ticket, revision, first := fields[0], fields[1], fields[2], fields[3], fields[4]
	return answer{
		holds: token >= 0, token: token, pause: time.Duration(pauseMillis) * time.Millisecond,
		ticket: ticket, revision: revision, first: first == 1,
	}, nil
}

// inLine reports whether the claim has a place.
func (a answer) inLine() bool { return a.ticket > 0 }

// wasHolder parses the reply of the script's function leave: 1 if the claim held the lock, else 0.
func wasHolder(reply any) bool { return reply == int64(1) }

// placeLeft is the value of a place whose claim has given up while an attempt may be on its way.
const placeLeft = "left"

// notification is the value of a place once the script's function notify has written it. A place
// has one of these values:
//
//	ATTEMPT drop         the claim waits. ATTEMPT is the number of its attempt that wrote the
//	                     place. Holders of 0.12 need the word, and let the counter expire
//	ATTEMPT drop TOKEN   the claim is notified. It holds the lock with this token, or must make
//	                     another attempt if TOKEN is 0
//	left                 see placeLeft
type notification struct {
	attempt int64
	token   int64
}

// parseNotification returns false for the other values of a place. A number that cannot be parsed
// counts as 0, which only leads to another attempt.
func parseNotification(place []byte) (n notification, ok bool) {
	words := strings.Fields(string(place))
	if len(words) != 3 {
		return notification{}, false
	}
	n.attempt, _ = strconv.ParseInt(words[0], 10, 64)
	n.token, _ = strconv.ParseInt(words[2], 10, 64)
	return n, true
}

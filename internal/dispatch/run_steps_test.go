package dispatch

import (
	"context"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// scripted is a backend that gives the next of its replies to each call.
type scripted struct {
	*fake
	replies []command.Reply
}

func (b *scripted) Exec(context.Context, []command.Call) []command.Reply {
	next := b.replies[:1:1]
	b.replies = b.replies[1:]
	return next
}

func TestDelPrefixInStepsTellsItsTrueOutcome(t *testing.T) {
	// The words of a leader of release 0.3.
	tooMany := command.Err("ERR not applied: more than 100000 keys, or 16777216 bytes of keys, have this prefix: delete them in parts, with LIMIT")
	full, refused := command.Int(stepKeys), command.NotApplied("the disk is full")
	for want, replies := range map[string][]command.Reply{
		"(integer) 4005":   {tooMany, full, full, command.Int(5), command.Int(0)},
		"(integer) 519":    {tooMany, command.Int(256), tooMany, command.Int(256), command.Int(7)}, // long keys
		"(error) TRYAGAIN": {tooMany, refused},

		"(error) UNKNOWN DELPREFIX has deleted at least 2000 keys": {tooMany, full, refused},
	} {
		b := &scripted{newFake(""), replies}
		if connect(t, newDispatcher(Config{}, b)).ask("DELPREFIX p", want); len(b.replies) > 0 {
			t.Errorf("%s: the last %d steps have not run", want, len(b.replies))
		}
	}
}

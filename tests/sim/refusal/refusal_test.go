package refusal

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

func TestRepliesOfTheProductHaveTheirCauses(t *testing.T) {
	for want, replies := range map[Cause][]command.Reply{
		None:       {command.WrongArgs("get"), command.Err("ERR not applied: something new")},
		NoLeader:   {command.NoLeader(), command.NotApplied("slow"), command.Farewell()},
		OutOfOrder: {command.NotAppliedOutOfOrder("slow"), command.NotAnswered("slow")},
		InDoubt:    {command.Unknown("no space left")},
		FullMemory: {command.OutOfMemory()},
		LowLevel:   {*command.LevelTooLow(&command.Spec{Name: "new", Level: 9}, "")},
	} {
		for _, reply := range replies {
			if got := CauseOf(reply.Text()); got != want {
				t.Errorf("%v has the cause %d, not %d", reply, got, want)
			}
		}
	}
}

func TestRefusalNeedsItsCause(t *testing.T) {
	outage := Conditions{LeaderWait: 3 * time.Second, Trouble: true}
	for name, c := range map[string]struct {
		Case
		Conditions
		right bool
	}{
		"no leader in an outage":       {Case{Cause: NoLeader, Held: true, Took: 3 * time.Second}, outage, true},
		"no leader, too early":         {Case{Cause: NoLeader, Held: true, Took: time.Second}, outage, false},
		"no leader, for the SDK":       {Case{Cause: NoLeader, Took: time.Second}, outage, true},
		"no leader without trouble":    {Case{Cause: NoLeader, Took: time.Minute}, Conditions{}, false},
		"OOM in an outage":             {Case{Cause: FullMemory}, outage, false},
		"OOM for growth":               {Case{Cause: FullMemory}, Conditions{FullMemory: true}, true},
		"OOM for an overwrite":         {Case{Cause: FullMemory, AddsNothing: true}, Conditions{FullMemory: true, FarBeyondMemory: true}, false},
		"OOM for EXPIRE at the limit":  {Case{Cause: FullMemory, Tolerated: true}, Conditions{FullMemory: true}, false},
		"OOM for EXPIRE far beyond it": {Case{Cause: FullMemory, Tolerated: true}, Conditions{FullMemory: true, FarBeyondMemory: true}, true},
		"full disks for a write":       {Case{Cause: FullDisks}, Conditions{FullDisk: true}, true},
		"full disks for a read":        {Case{Cause: FullDisks, OnlyReads: true}, Conditions{FullDisk: true, ReserveUsedUp: true}, false},
		"full disks with a reserve":    {Case{Cause: FullDisks, OnlyDeletes: true}, Conditions{FullDisk: true}, false},
		"damage on sound disks":        {Case{Cause: Damage}, outage, false},
		"new users in an outage":       {Case{Cause: NewUsers}, outage, false},
		"no cause":                     {Case{}, outage, false},
	} {
		if err := c.Check(c.Conditions); (err == nil) != c.right {
			t.Errorf("%s: %v", name, err)
		}
	}
}

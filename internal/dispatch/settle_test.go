package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// A library sends the whole pipeline again after TRYAGAIN, and gives up after UNKNOWN.
func TestRefusalWhoseNumberStaysOpenAsksForTheSameAgain(t *testing.T) {
	for _, failure := range []command.Reply{command.NotApplied("the disks are full"), command.Unknown("no answer")} {
		withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
			f.refuse = func(call command.Call) *command.Reply {
				if call.Spec == once {
					return &failure
				}
				return new(command.Err("ERR not applied: beyond a limit"))
			}
			c := quick(connect(t, d))
			var b Batch
			c.Add(&b, c.admit("ONCE a 1 INCR n"))
			c.Add(&b, c.admit("ONCE b 1 INCR n"))
			replies := c.Run(&b, Mode{})
			if !strings.HasSuffix(replies[0].Text(), "later commands of the pipeline may have been applied") || !command.IsNotApplied(&replies[1]) {
				t.Errorf("after %s, the replies are %s", failure, replies)
			}
		})
	}
}

func TestCommandWithOnceGetsNoEarlyTRYAGAINWhenAnAnswerOfTheLeaderIsLost(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		lost := false
		f.refuse = func(call command.Call) *command.Reply {
			if call.Spec != once {
				return new(command.Err("ERR not applied: beyond a limit"))
			}
			if !lost {
				lost = true
				return new(command.Unknown("the connection to the leader broke"))
			}
			return new(command.Nil())
		}
		connect(t, d).ask("ONCE a 1 INCR n", "(error) ERR not applied: beyond a limit")
	})
}

func TestWaitWithOnceEndsOnTimeDuringAPause(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.refuse = func(command.Call) *command.Reply { return new(command.Nil()) } // the fake keeps no receipts
		pop := connect(t, d).begin("ONCE s 1 BLPOP jobs 1")
		connect(t, d).ask("CLIENT PAUSE 60000 WRITE", "OK")
		pop.gets("(nil)", 2*time.Second)
	})
}

// Another copy of the command could still take a job, so a nil would be a guess.
func TestWaitWithOnceGetsNoNilIfItsNumberCannotBeSettled(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.refuse = func(call command.Call) *command.Reply {
			if call.Spec == once {
				return new(command.NoLeader())
			}
			return new(command.Nil()) // the fake keeps no receipts
		}
		connect(t, d).begin("ONCE s 1 BLPOP jobs 1").gets("(error) CLUSTERDOWN", time.Minute)
	})
}

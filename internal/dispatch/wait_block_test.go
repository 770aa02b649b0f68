package dispatch

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// takes waits for the reply to a pop, which must have the job.
func (p pending) takes(job string) {
	p.t.Helper()
	select {
	case got := <-p.reply:
		if !strings.Contains(got, `"`+job+`"`) || p.Interrupted() {
			p.t.Fatalf("%s got %s, want %s", p.line, got, job)
		}
	case <-time.After(time.Second):
		p.t.Fatalf("%s has no reply, want %s", p.line, job)
	}
}

func TestOldestWaiterGetsTheFirstJob(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		first, second, third := connect(t, d).begin("BLPOP q 0"), connect(t, d).begin("BLPOP other q 0"), connect(t, d).begin("BLPOP q 60")
		if first.waitsFor(30 * time.Second); f.Applied() != 0 {
			t.Errorf("idle waiters have written %d entries", f.Applied())
		}
		connect(t, d).ask("RPUSH q a b", "(integer) 2")
		first.takes("a")
		second.takes("b")
		third.waitsFor(29 * time.Second)
		third.gets("(nil)", 2*time.Second)
		if n := d.Counters().Memory; n != 0 {
			t.Errorf("%d bytes are still counted", n)
		}
	})
}

func TestWaiterThatHasLeftOrLostItsRightsTakesNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.change("ACL SETUSER u on >secret ~* +@all")
		user := connect(t, d)
		user.ask("AUTH u secret", "OK")
		gone, denied, last := connect(t, d).begin("BLPOP q 0"), user.begin("BLPOP q 0"), connect(t, d).begin("BLPOP q 0")
		gone.CutOff()
		gone.gets(tryAgain, time.Second)
		f.change("ACL SETUSER u -blpop")
		connect(t, d).ask("RPUSH q a", "(integer) 1")
		if denied.gets("(error) NOPERM", time.Second); denied.Interrupted() {
			t.Error("the user must learn why the wait has ended")
		}
		last.takes("a")
	})
}

func TestWaitsLiveThroughAnOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		before, watch := connect(t, d).begin("BLPOP q 0"), connect(t, d).begin("CHANGES BLOCK 0 KEY q")
		f.loseLeader()
		during := connect(t, d).begin("BLPOP q 0")
		before.waitsFor(testWait - time.Second)
		f.elect()
		connect(t, d).ask("RPUSH q a b", "(integer) 2")
		before.takes("q")
		during.takes("q")
		watch.takes("q")
	})
}

func TestNodeWithoutALeaderNeverSaysThatNothingHasCome(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		connect(t, d).ask("XGROUP CREATE x g $ MKSTREAM", "OK")
		var waits []pending
		begin := func() {
			for _, line := range []string{
				"BLPOP q 1", "BRPOP q 0.5", "BLMOVE q r LEFT LEFT 1", "BRPOPLPUSH q r 1", "BLMPOP 1 1 q LEFT", "BZPOPMIN z 1", "BZMPOP 1 1 z MAX",
				"XREAD BLOCK 1000 STREAMS x $", "XREADGROUP GROUP g c BLOCK 1000 STREAMS x >", "CHANGES BLOCK 500 KEY q",
			} {
				waits = append(waits, connect(t, d).begin(line))
			}
		}
		begin()
		sdk := quick(connect(t, d)).begin("BLPOP s 1")
		f.loseLeader()
		begin()
		sdk.gets(tryAgain, time.Second+2*feed.MaxAge)
		for _, p := range waits {
			if p.gets("(error)", testWait+4*feed.MaxAge); !p.Interrupted() {
				t.Errorf("%s would get an error reply", p.line)
			}
		}
	})
}

func TestTimeoutInAnElectionWaitsForTheNextLeader(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		idle := []pending{connect(t, d).begin("BLPOP empty 1"), connect(t, d).begin("XREAD BLOCK 1000 STREAMS x $")}
		first, second, third := connect(t, d).begin("BLPOP q 2"), connect(t, d).begin("BLPOP q 1"), connect(t, d).begin("BLPOP q 1.5")
		f.loseLeader()
		first.waitsFor(4 * time.Second)
		f.set(func() { f.Peek(callOf(words("RPUSH q a a a"))) }) // the new leader has jobs that this node lacked
		f.elect()
		for _, p := range []pending{first, second, third} {
			p.takes("a")
		}
		for _, p := range idle {
			if p.gets("(nil)", time.Second); p.Interrupted() {
				t.Errorf("%s is disconnected", p.line)
			}
		}
	})
}

func TestLongOutageEndsWaitsWithoutAnErrorForWorkers(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		first, sdk, last := connect(t, d).begin("BLPOP q 0"), quick(connect(t, d)).begin("BLPOP q 0"), connect(t, d).begin("BLPOP q 0")
		watch := connect(t, d).begin("CHANGES BLOCK 0 KEY q")
		f.loseLeader()
		if sdk.gets(tryAgain, 3*feed.MaxAge+feed.CutOffTimeout); sdk.Interrupted() {
			t.Error("the SDK must get its refusal")
		}
		last.waitsFor(testWait - 3*feed.MaxAge - feed.CutOffTimeout)
		for _, p := range []pending{first, last, watch} {
			if p.gets(tryAgain, 4*feed.MaxAge); !p.Interrupted() {
				t.Errorf("%s would get an error reply", p.line)
			}
		}
	})
}

func TestWorkerOfANewNodeWithoutALeaderGetsNoError(t *testing.T) {
	makeNew(t, "blpop")
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.empty = true
		f.loseLeader()
		p := connect(t, d).begin("BLPOP q 0")
		if p.gets("(error)", testWait+time.Second); !p.Interrupted() {
			t.Error("the worker would get an error reply")
		}
	})
}

func TestPopThatIsRefusedIsRepeatedButNotOneThatIsUnknown(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		c := connect(t, d)
		c.ask("RPUSH q a b", "(integer) 2")
		once := func(reply command.Reply) {
			f.refuse = func(command.Call) *command.Reply {
				f.refuse = nil
				return &reply
			}
		}
		once(command.NoLeader())
		c.begin("BLPOP q 0").takes("a")
		once(command.Unknown("lost"))
		if c.begin("BLPOP q 0").gets("(error) UNKNOWN", time.Second); !c.Interrupted() {
			t.Error("the worker would get an error reply")
		}
	})
}

func TestWaiterPollsABackendWithoutALog(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		d := newDispatcher(Config{}, newFake(""))
		p := connect(t, d).begin("BLPOP q 0")
		p.waitsFor(time.Minute)
		connect(t, d).ask("RPUSH q a", "(integer) 1")
		p.takes("a")
		p.begin("BLPOP q 1").gets("(nil)", 2*time.Second)
		p.ask("CHANGES KEY q", "(error) ERR this server has no log")
	})
}

func TestBlockedClientsDoesNotDipWhileAWaiterLooksInVain(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		reader := connect(t, d).begin("XREAD BLOCK 0 STREAMS x 5")
		var during []int
		f.set(func() {
			f.refuse = func(call command.Call) *command.Reply {
				if call.Spec.Name == "xread" {
					during = append(during, d.Blocked())
				}
				return nil
			}
		})
		connect(t, d).ask("XADD x 1 job old", `"1-0"`)
		reader.waitsFor(time.Second)
		f.set(func() {
			if !slices.Equal(during, []int{1}) {
				t.Errorf("blocked_clients during its looks: %v, want [1]", during)
			}
		})
		connect(t, d).ask("XADD x 6 job new", `"6-0"`)
		if reader.takes("new"); d.Blocked() != 0 {
			t.Errorf("%d clients are blocked after the reply", d.Blocked())
		}
	})
}

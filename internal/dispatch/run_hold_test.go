package dispatch

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	noLeader = "(error) CLUSTERDOWN"
	tryAgain = "(error) TRYAGAIN"
)

func TestCommandsWaitForALeader(t *testing.T) {
	for line, want := range map[string]string{
		"INCR n": "(integer) 1", "GET n": "(nil)", "LPUSH l a": "(integer) 1", "ACL SETUSER u on": "OK", "CHANGES KEY k": "",
	} {
		t.Run(line, func(t *testing.T) {
			withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
				f.empty = true
				f.loseLeader()
				p := connect(t, d).begin(line)
				p.waitsFor(testWait - time.Second)
				if d.Blocked() != 1 {
					t.Errorf("%d clients count as blocked", d.Blocked())
				}
				f.elect()
				p.gets(want, 100*time.Millisecond)
				if n := d.Counters().Errors; n != 0 {
					t.Errorf("%d error replies", n)
				}
			})
		})
	}
}

func TestWorkerGetsNoErrorFromASlowLeaderBeforeTheWaitIsOver(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.refuse = func(command.Call) *command.Reply {
			return new(command.NotApplied("the operation was queued until its time was over"))
		}
		quick(connect(t, d)).begin("INCR n").gets(tryAgain, 1300*time.Millisecond)
		connect(t, d).begin("INCR n").gets(tryAgain, testWait+time.Millisecond)
		p := connect(t, d).begin("INCR n")
		p.waitsFor(testWait - time.Second)
		f.set(func() { f.refuse = nil })
		p.gets("(integer) 1", 100*time.Millisecond)
	})
}

func TestNodeThatCannotReachItsLeaderWaitsAsOneThatHasNone(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.refuse = func(command.Call) *command.Reply {
			return new(command.NotApplied(refusal.Unreached.Text("n1", "there:1")))
		}
		quick(connect(t, d)).begin("INCR n").gets(tryAgain, 1300*time.Millisecond)
		p := connect(t, d).begin("INCR n")
		p.waitsFor(testWait - time.Second)
		f.set(func() { f.refuse = nil })
		p.gets("(integer) 1", 100*time.Millisecond)
	})
}

func TestHeldWriteGoesToTheNextLeaderBeforeItsSlowNodeHasCaughtUp(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.knowsUsers, f.catchUp = true, 6*time.Second
		f.loseLeader()
		p := connect(t, d).begin("INCR n")
		p.waitsFor(2 * time.Second)
		f.elect()
		p.gets("(integer) 1", 600*time.Millisecond)
	})
}

func TestRefusalComesWhenTheWaitIsOver(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.loseLeader()
		p := connect(t, d).begin("INCR n")
		p.waitsFor(testWait - time.Millisecond)
		p.gets(noLeader, 1200*time.Millisecond)
		f.elect()
		p.ask("GET n", "(nil)")
	})
}

func TestSDKAndClientsOfARemovedNodeAreNotHeld(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.loseLeader()
		quick(connect(t, d)).begin("INCR n").gets(noLeader, 1300*time.Millisecond)
		f.set(func() { f.removed = true })
		connect(t, d).begin("INCR n").gets(noLeader, 1300*time.Millisecond)
	})
}

// TestHeldWriteOfAClientThatHasLeftIsDropped: the client sends the write again on a new connection.
func TestHeldWriteOfAClientThatHasLeftIsDropped(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		var c *tester
		c = connectFrom(t, d, Origin{Addr: somewhere, Watch: func() func() {
			leave := time.AfterFunc(3*time.Second, c.InputEnded)
			return func() { leave.Stop() }
		}})
		f.loseLeader()
		p := c.begin("INCR n")
		time.Sleep(5 * time.Second)
		f.elect()
		p.gets("", time.Second)
		connect(t, d).ask("INCR n", "(integer) 1")
	})
}

// The client has sent its write again elsewhere. But netcat closes its side at once, and a transfer
// of the leadership must not cost it its write.
func TestWriteOfAClientThatLeftDuringAnElectionIsDropped(t *testing.T) {
	for election, want := range map[time.Duration]string{20 * time.Millisecond: `"1"`, 700 * time.Millisecond: "(nil)"} {
		withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
			var c *tester
			c = connectFrom(t, d, Origin{Addr: somewhere, Watch: func() func() { c.InputEnded(); return func() {} }})
			f.knowsUsers = true
			f.loseLeader()
			time.AfterFunc(election, f.elect)
			c.begin("INCR n").gets("", time.Second)
			connect(t, d).ask("GET n", want)
		})
	}
}

func TestEachClientWaitsForALeaderAsLongAsItsBudgetSays(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.knowsUsers = true
		f.loseLeader()
		hurried := connect(t, d)
		hurried.mode.Within = 3 * time.Second
		for c, want := range map[*tester]time.Duration{quick(connect(t, d)): wait.Election, hurried: 3 * time.Second, connect(t, d): testWait} {
			began := time.Now()
			if c.ask("INCR n", noLeader); time.Since(began) != want {
				t.Errorf("refused after %v, want %v", time.Since(began), want)
			}
		}
		time.AfterFunc(600*time.Millisecond, f.elect)
		quick(connect(t, d)).begin("INCR n").gets("(integer) 1", 610*time.Millisecond)
	})
}

// As in Redis, because workers exit after an error reply.
func TestPauseHoldsAPlainClientUntilItEndsOrTheClientLeaves(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *fakeCluster, d *Dispatcher) {
		var leaves *tester
		leaves = connectFrom(t, d, Origin{Addr: somewhere, Watch: func() func() { leaves.InputEnded(); return func() {} }})
		connect(t, d).ask("CLIENT PAUSE 60000 WRITE", "OK")
		plain := connect(t, d).begin("INCR n")
		leaves.begin("INCR n").gets(tryAgain, 2*time.Second)
		quick(connect(t, d)).begin("INCR n").gets(tryAgain, 2*time.Second)
		plain.waitsFor(50 * time.Second)
		plain.gets("(integer) 1", 10*time.Second)
	})
}

func TestStoppingNodeHoldsNothing(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		closing := make(chan struct{})
		f.loseLeader()
		p := connectFrom(t, d, Origin{Addr: somewhere, Closing: closing}).begin("INCR n")
		p.waitsFor(5 * time.Second)
		close(closing)
		p.gets(noLeader, 1300*time.Millisecond)
	})
}

func TestHeldPipelineRunsEachCommandOnceAndInOrder(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		calls := 0
		f.refuse = func(command.Call) *command.Reply {
			if calls++; calls != 3 {
				return nil
			}
			f.down = true
			time.AfterFunc(5*time.Second, f.elect)
			return new(command.NotApplied("leadership changed"))
		}
		c, b := connect(t, d), new(Batch)
		for _, letter := range "abcd" {
			c.Add(b, c.admit("APPEND k "+string(letter)))
		}
		var lengths []int64
		for b.Len() > 0 {
			for _, reply := range c.Run(b, Mode{}) {
				lengths = append(lengths, reply.Int())
			}
		}
		if got := fmt.Sprint(lengths); got != "[1 2 3 4]" {
			t.Errorf("the replies are %s", got)
		}
		c.ask("GET k", `"abcd"`)
	})
}

func TestOnlyRefusalsThatPassAreHeld(t *testing.T) {
	for name, c := range map[string]struct {
		reply    command.Reply
		flaps    bool // each attempt meets another leader
		attempts int
		want     string
	}{
		"an unknown write is never sent again": {command.Unknown("lost"), false, 1, "(error) UNKNOWN"},
		"a redirection is followed at once":    {command.Redirect("there:1"), false, 1, "(error) REDIRECT"},
		"a full disk is told":                  {command.NotApplied("the disks are full"), false, 2, tryAgain},
		"elections follow each other":          {command.NotApplied("leadership changed"), true, 6, "OK"},
		"the keys are being sorted":            {command.NotApplied(command.ErrUnordered.Error()), false, 6, "OK"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
				attempts := 0
				f.refuse = func(command.Call) *command.Reply {
					if attempts++; attempts > 5 {
						return nil
					}
					if c.flaps {
						f.term++
					}
					return &c.reply
				}
				if connect(t, d).begin("SET k v").gets(c.want, 100*time.Millisecond); attempts != c.attempts {
					t.Errorf("%d attempts, want %d", attempts, c.attempts)
				}
			})
		})
	}
}

func TestHeldCommandIsAuthorizedByTheUsersAfterTheElection(t *testing.T) {
	for change, want := range map[string]string{
		"ACL SETUSER other on": "OK", "ACL SETUSER u -get": "OK", "ACL SETUSER u -set": noPerm, "ACL DELUSER u": tryAgain,
	} {
		t.Run(change, func(t *testing.T) {
			withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
				f.change("ACL SETUSER u on >secret ~* +@all")
				c := connect(t, d)
				c.ask("AUTH u secret", "OK")
				f.loseLeader()
				p := c.begin("SET k v")
				p.waitsFor(5 * time.Second)
				f.change(change)
				f.elect()
				p.gets(want, time.Second)
				if want != "OK" {
					connect(t, d).ask("GET k", "(nil)")
				}
			})
		})
	}
}

func TestLoginWaitsUntilANewNodeKnowsTheUsers(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.loseLeader()
		quick(connect(t, d)).begin("AUTH u secret").gets("(error) CLUSTERDOWN", time.Second)
		right, wrong := connect(t, d).begin("AUTH u secret"), connect(t, d).begin("AUTH u guess")
		right.waitsFor(5 * time.Second)
		f.change("ACL SETUSER u on >secret ~* +@all")
		f.elect()
		right.gets("OK", time.Second)
		wrong.gets("(error) WRONGPASS", time.Second)
		right.ask("ACL WHOAMI", `"u"`)
	})
}

// TestRightThatANodeHasMissedCausesNoNOPERM: the node was down when the user got the right.
func TestRightThatANodeHasMissedCausesNoNOPERM(t *testing.T) {
	for change, want := range map[string]string{"ACL SETUSER u +set": "OK", "": "(error) NOPERM"} {
		withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
			f.change("ACL SETUSER u on >secret ~* +get")
			f.loseLeader()
			c := connect(t, d)
			c.ask("AUTH u secret", "OK")
			p := c.begin("SET k v")
			p.waitsFor(5 * time.Second)
			if change != "" {
				f.change(change)
			}
			f.elect()
			if p.gets(want, time.Second); c.Void() {
				t.Errorf("after %q, Void is %t", change, c.Void())
			}
		})
	}
}

func TestWaitForTheFeatureLevelCountsTowardsTheLatestTime(t *testing.T) {
	makeNew(t, "lpush")
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.empty = true
		f.refuse = func(command.Call) *command.Reply { return new(command.NotApplied("the command waited too long")) }
		f.loseLeader()
		time.AfterFunc(testWait/2, f.elect)
		connect(t, d).begin("LPUSH l a").gets(tryAgain, testWait+time.Millisecond)
	})
}

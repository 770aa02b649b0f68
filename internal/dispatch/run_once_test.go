package dispatch

import (
	"context"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// catchingUp is a follower that applies a change of the users while a read waits.
type catchingUp struct {
	*fake
	rules string
}

func (b *catchingUp) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	b.change("ACL SETUSER " + b.rules)
	return b.fake.Exec(ctx, calls)
}

func TestReadIsAuthorizedByTheUsersThatItsDataHas(t *testing.T) {
	b := &catchingUp{fake: newFake(""), rules: "other on"}
	c := connect(t, newDispatcher(Config{}, b))
	c.ask("GET secret", "(nil)")
	b.rules = "default resetkeys ~public"
	c.ask("GET secret", noPerm)
	b.rules = "default ~other"
	c.ask("GET public", "(nil)")
}

func TestOnceIsInvisibleToMonitors(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	watcher, c := connect(t, d), connect(t, d)
	var line string
	watcher.Monitor(watcher.admit("MONITOR"), func(r command.Reply) { line = r.Text() })
	r := c.admit("ONCE secret-slot 1 INCR n")
	if want := `] "INCR" "n"`; r.Spec().Name != "incr" || !r.Once() || !strings.HasSuffix(line, want) {
		t.Errorf("the request is %s, and MONITOR shows %s", r.Spec().Name, line)
	}
}

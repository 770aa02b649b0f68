package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestRevokedUserWritesNothingThroughANodeThatIsBehind: the disk of a follower is full, so this
// node does not learn that one user was switched off and another one has a new password. But it can
// still forward writes to the leader.
func TestRevokedUserWritesNothingThroughANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	admin, full := asUser(t, c.Leader(), "", ""), c.Follower()
	acl := func(words ...any) {
		t.Helper()
		if err := admin.Do(t.Context(), append([]any{"ACL", "SETUSER"}, words...)...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	acl("off", "on", ">pw", "~*", "+@all")
	acl("changed", "on", ">pw", "~*", "+@all")
	off := asUser(t, full, "off", "pw")
	harness.Eventually(t, time.Minute, "the follower lets the user in", func() error { return off.Set(t.Context(), "k", "v", 0).Err() })

	full.Machine.Fault(harness.FullDisk)
	acl("off", "off")
	acl("changed", "resetpass", ">new")
	full.Machine.AwaitFault("full")
	harness.Eventually(t, time.Minute, "the follower forwards no write of the user", func() error {
		if off.Set(t.Context(), "k", "stolen", 0).Err() == nil {
			return errors.New("a write was applied")
		}
		return nil
	})
	thief := harness.DialRedis(t, full.Resp)
	if got := thief.Do("AUTH", "changed", "pw"); got == harness.OK {
		t.Fatal("the follower accepts the old password")
	}
}

// asUser returns a go-redis client that uses only this node and never retries.
func asUser(t *testing.T, n *harness.Node, user, password string) *goredis.Client {
	t.Helper()
	rdb := goredis.NewClient(&goredis.Options{Addr: n.Resp, Username: user, Password: password, MaxRetries: -1, DialerRetries: 1, ReadTimeout: harness.ReplyTimeout})
	t.Cleanup(func() { _ = rdb.Close() }) // an error does not matter
	return rdb
}

// TestUsersCountOnAllNodes: a cluster that was founded with a password lets nobody in without it. A
// user that is made at one node can immediately log in at all others, has the same permissions
// there, and still exists after FLUSHALL and a restart of all nodes.
func TestUsersCountOnAllNodes(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := harness.NewCluster(t, 3)
	first, second := filepath.Join(c.Dir, "first"), filepath.Join(c.Dir, "second")
	if err := errors.Join(os.WriteFile(first, []byte("the first\n"), 0o600), os.WriteFile(second, []byte("for the app\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	start := func(n *harness.Node, more ...string) {
		flags := n.Flags
		n.Flags = slices.Concat(flags, more)
		n.Start()
		n.Flags = flags
	}
	for _, n := range c.Nodes {
		start(n, "--password-file", first)
	}
	c.WaitReady()
	for _, n := range c.Nodes {
		admin := asUser(t, n, "", "the first")
		for i := range 10 {
			keys := fmt.Sprint("~", n.ID, ":", i)
			if err := admin.Do(ctx, "ACL", "SETUSER", "other", "resetkeys", keys).Err(); err != nil {
				t.Fatal(err)
			}
			if other := fmt.Sprint(admin.Do(ctx, "ACL", "GETUSER", "other").Val()); !strings.Contains(other, keys) {
				t.Errorf("%s has changed a user to %s, and goes by the old one: %s", n.ID, keys, other)
			}
		}
	}
	admin := asUser(t, c.Nodes[0], "", "the first")
	if err := admin.Do(ctx, "ACL", "SETUSER", "app", "on", ">for the app", "~app:*", "+@all", "-@dangerous").Err(); err != nil {
		t.Fatal(err)
	}
	check := func(when string) {
		t.Helper()
		for _, n := range c.Nodes {
			app := asUser(t, n, "app", "for the app")
			const write = "return redis.call('set', KEYS[1], ARGV[1])"
			if err := errors.Join(app.Set(ctx, "app:"+n.ID, when, 0).Err(), app.Eval(ctx, write, []string{"app:script"}, when).Err()); err != nil {
				t.Errorf("%s: %s: %v", when, n.ID, err)
			}
			_, transaction := app.TxPipelined(ctx, func(tx goredis.Pipeliner) error { return tx.Eval(ctx, write, []string{"k"}, when).Err() })
			for _, refused := range []struct {
				what, code string
				err        error
			}{
				{"another key", "NOPERM", app.Set(ctx, "k", when, 0).Err()},
				{"script with another key", "NOPERM ACL failure in script", transaction},
				{"no password", "NOAUTH", asUser(t, n, "", "").Get(ctx, "k").Err()},
			} {
				if refused.err == nil || !strings.HasPrefix(refused.err.Error(), refused.code) {
					t.Errorf("%s: %s: %s: %v", when, n.ID, refused.what, refused.err)
				}
			}
		}
	}
	check("at first")
	if err := admin.FlushAll(ctx).Err(); err != nil {
		t.Fatal(err)
	}
	if n, err := admin.DBSize(ctx).Result(); n != 0 || err != nil {
		t.Errorf("%d keys are left, %v", n, err)
	}
	check("after FLUSHALL")

	// If nobody knows the first password any more, it is enough to start one of the nodes with a
	// new password.
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Nodes[0].Start()
	c.Nodes[1].Start()
	start(c.Nodes[2], "--reset-default-user", "--password-file", second)
	c.WaitReady()
	harness.Eventually(t, time.Minute, "the new password is good", func() error { return asUser(t, c.Nodes[0], "", "for the app").Ping(ctx).Err() })
	check("after a restart")
	mustSay(t, 0, "after a restart", "get", "app:n1", "--addr", c.AddrList(), "--user", "app", "--password-file", second)
	mustSay(t, 1, "NOPERM", "get", "k", "--addr", c.AddrList(), "--user", "app", "--password-file", second)
	mustSay(t, 1, "raftcask: ", "get", "app:n1", "--addr", c.AddrList(), "--user", "app", "--password-file", first)
	failed := 0.0
	for _, n := range c.Nodes {
		count, _ := n.Metric("raftcask_failed_logins_total")
		failed += count
	}
	if failed == 0 {
		t.Error("nobody counted the wrong password")
	}
}

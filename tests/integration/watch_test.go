package integration

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// beginWatch returns the first Changes of a watch, and a function that waits for further ones that
// have events.
func beginWatch(t *testing.T, db *client.Client, prefix string, opts ...client.WatchOption) (first client.Changes, next func() client.Changes) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	pull, stop := iter.Pull2(db.Watch(ctx, prefix, opts...))
	t.Cleanup(func() { cancel(); stop() })
	first, err, _ := pull()
	if err != nil {
		t.Fatal(err)
	}
	return first, func() client.Changes {
		t.Helper()
		for {
			changes, err, _ := pull()
			if err != nil {
				t.Fatal(err)
			}
			if len(changes.Events) > 0 || changes.Reset {
				return changes
			}
		}
	}
}

// keepWriting calls write in several goroutines until the returned function is called.
func keepWriting(t *testing.T, writers int, write func(ctx context.Context, i int)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for range writers {
		running.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				write(t.Context(), i)
			}
		})
	}
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

// TestWatchLivesThroughTheDeathOfEachLeader: a counter's events must be 1, 2, 3 and so on.
func TestWatchLivesThroughTheDeathOfEachLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitChanges(t, c.Leader())
	db := harness.OpenSDK(t, c.Addrs()).Client
	var watches [3]func() client.Changes // they spread over the nodes
	var seen [3]int
	for i := range watches {
		_, watches[i] = beginWatch(t, db, "count")
	}
	follow := func(upTo int) {
		for i, next := range watches {
			for seen[i] < upTo {
				for _, e := range next().Events {
					if seen[i]++; string(e.Value) != strconv.Itoa(seen[i]) {
						t.Fatalf("event %d of watch %d is %+v", seen[i], i, e)
					}
				}
			}
		}
	}
	count := func() int {
		value, err := db.Get(t.Context(), "count")
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			t.Fatal(err)
		}
		n, _ := strconv.Atoi(string(value))
		return n
	}
	stop := keepWriting(t, 4, func(ctx context.Context, _ int) { _, _ = db.IncrBy(ctx, "count", 1) })
	for range 3 {
		follow(count() + 50)
		leader := c.Leader()
		leader.Kill()
		follow(count() + 50)
		if now := count(); now < seen[2] {
			t.Fatalf("a read after the event %d returns %d", seen[2], now)
		}
		leader.Start()
		leader.WaitReady()
	}
	stop()
	follow(count())
}

func TestWatchLeavesANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	c, network := harness.StartOnNetwork(t, 3)
	away := c.Leader() // it has the best reason to believe that it is up to date
	cursor := awaitChanges(t, away)
	db := harness.OpenSDK(t, c.Addrs()).Client
	var watches []func() client.Changes
	harness.Eventually(t, time.Minute, "a watch waits on the leader", func() error {
		_, next := beginWatch(t, db, "k")
		got := make(chan client.Changes, 1)
		go func() { defer close(got); got <- next() }()
		watches = append(watches, func() client.Changes { return <-got })
		if n, _ := away.Metric("raftcask_blocked_clients"); n == 0 {
			return errors.New("none does")
		}
		return nil
	})
	conn := dialPlain(t, away)
	conn.send("CLIENT CAPA FAREWELL", "ECHO sent", "CHANGES AFTER "+cursor+" BLOCK 0 KEY k")
	conn.readUntil("sent")
	cut := netfault.Rule{Cut: true}
	harness.Partition(c, network, []*harness.Node{away}, cut, cut)
	conn.readUntil("-TRYAGAIN")
	conn.send("CHANGES AFTER " + cursor + " KEY k")
	if got := conn.readUntil("-TRYAGAIN"); got != "" {
		t.Errorf("a node that is cut off says %q", got)
	}
	harness.Eventually(t, time.Minute, "the others write", func() error {
		err, _ := c.Others(away)[0].Ask("SET", "k", "v").(error)
		return err
	})
	for _, next := range watches {
		if events := next().Events; len(events) == 0 || events[0].Key != "k" {
			t.Errorf("got %+v", events)
		}
	}
}

// TestListIsOneSnapshot: a writer keeps the first and the last key equal, which are pages apart.
func TestListIsOneSnapshot(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitChanges(t, c.Leader())
	db, filler := harness.OpenSDK(t, c.Addrs()).Client, strings.Repeat("v", 1<<20)
	for i := range 9 {
		if err := db.Set(t.Context(), fmt.Sprint("p/m", i), []byte(filler)); err != nil {
			t.Fatal(err)
		}
	}
	write := func(ctx context.Context, i int) { _, _ = db.Do(ctx, "MSET", "p/a", i, "p/z", i) }
	write(t.Context(), -1)
	stop := keepWriting(t, 1, write)
	for range 5 {
		entries, cursor, err := db.List(t.Context(), "p/")
		if err != nil || len(entries) != 11 {
			t.Fatal(len(entries), err)
		}
		if a, z := entries[0], entries[10]; string(a.Value) != string(z.Value) || a.Revision != z.Revision {
			t.Fatalf("the list has %s of revision %d and %s of revision %d", a.Value, a.Revision, z.Value, z.Revision)
		}
		changes, next := beginWatch(t, db, "p/", client.After(cursor))
		if len(changes.Events) == 0 {
			changes = next()
		}
		if last, _ := strconv.Atoi(string(entries[0].Value)); string(changes.Events[0].Value) != strconv.Itoa(last+1) {
			t.Fatalf("the list has %d, and the next event is %s", last, changes.Events[0].Value)
		}
	}
	stop()
	if got := harness.MustCLI(t, time.Minute, "list", "p/", "--addr", c.AddrList()).Stdout; strings.Count(got, "\n") != 11 || len(got) > 100 {
		t.Errorf("list prints %.200q", got)
	}
}

// shortLog are flags with which a node soon drops its log.
var shortLog = []string{"--snapshot-bytes", "2MiB", "--trailing-bytes", "1MiB"}

// outrun writes until a cursor has left a node's log.
func outrun(t *testing.T, n *harness.Node, cursor string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the log is cut", func() error {
		for range 40 {
			n.Ask("SET", "filler", strings.Repeat("v", 32<<10))
		}
		var oldest, at uint64
		_, info, _ := strings.Cut(fmt.Sprint(n.Ask("INFO", "changes")), "changes_oldest_cursor:")
		if _, _ = fmt.Sscan(cursor+" "+info, &at, &oldest); oldest <= at {
			return fmt.Errorf("the oldest cursor is %.20q", info)
		}
		return nil
	})
}

func TestSlowWatchIsToldOrListsAgain(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, shortLog...)
	n, db := c.Nodes[0], harness.OpenSDK(t, c.Addrs()).Client
	awaitChanges(t, n)
	n.Ask("MSET", "k/old", "1", "k/stays", "2")
	first, next := beginWatch(t, db, "k/", client.WithExisting())
	if !first.Reset || len(first.Events) != 2 {
		t.Fatalf("the watch begins with %+v", first)
	}
	n.Ask("DEL", "k/old")
	outrun(t, n, string(first.Cursor))
	if got := next(); !got.Reset || len(got.Events) != 1 || got.Events[0].Key != "k/stays" {
		t.Errorf("after the log was cut: %+v", got)
	}
	for _, err := range db.Watch(t.Context(), "k/", client.After(first.Cursor)) {
		if !errors.Is(err, client.ErrTooOld) {
			t.Fatalf("without WithExisting: %v", err)
		}
	}
	mustSay(t, 1, "too old", "watch", "k/", "--after", string(first.Cursor), "--addr", n.Resp)
	mustSay(t, 1, "invalid cursor", "watch", "--after", "yesterday", "--addr", n.Resp)

	// A user who may read only whole keys gets them too.
	n.Ask("ACL", "SETUSER", "ann", "on", "nopass", "+@read", "~k/stays", "~k/none")
	t.Run("one key", func(t *testing.T) {
		o := bash(t, c, "RAFTCASK_PASSWORD=any raftcask watch --user ann --key k/stays --key k/none --existing --count 1 --output json")
		wantInOrder(t, o.Stdout+o.Stderr, `{"kind":"reset"}`, `{"cursor":"`, `"key":"k/stays","kind":"set","revision":`, `"value":"2"}`)
	})
}

func TestWatchesPageWorks(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	awaitChanges(t, c.Nodes[0])
	wantInOrder(t, harness.RunPage(t, "watches.md", c.Nodes...), "config/color\tblue\n", "config/color\tgreen\n", "reset\nset\tconfig/color\tgreen\n")
}

package lock_test

// The demo server has no watches, so internal/server has the tests of Observe.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/node"
)

func ExampleHolder() {
	ctx, c := context.Background(), open() // open calls client.New
	defer c.Close()
	l, err := lock.Options{Value: "10.0.0.1:8080"}.Acquire(ctx, c, "scheduler", 10*time.Second)
	if err != nil {
		fmt.Println(err)
		return
	}
	fmt.Println(lock.Holder(ctx, c, "scheduler"))
	fmt.Println(l.Release())
	// Output:
	// 10.0.0.1:8080 <nil>
	// <nil>
}

func ExampleObserve() {
	c, stop := openNode() // a client from client.New works too
	defer stop()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	candidate := func() {
		_ = lock.Options{Value: "10.0.0.1:8080"}.Lead(ctx, c, "scheduler", 10*time.Second, func(ctx context.Context, _ int64) error {
			<-ctx.Done()
			return nil
		})
	}

	for leader, err := range lock.Observe(ctx, c, "scheduler") {
		switch {
		case err != nil:
			fmt.Println(err)
		case leader == "":
			fmt.Println("nobody leads")
			go candidate()
		default:
			fmt.Println("send requests to", leader)
			return
		}
	}
	// Output:
	// nobody leads
	// send requests to 10.0.0.1:8080
}

// openNode returns the client of a new node. It panics, because examples have no testing.T.
func openNode() (_ *client.Client, stop func()) {
	dir, err := os.MkdirTemp("", "lock")
	if err != nil {
		panic(err)
	}
	n, err := node.Start(context.Background(), node.Config{Dir: dir, Settings: map[string]string{"segment-bytes": "16MiB"}})
	if err == nil {
		err = n.Ready(context.Background())
	}
	if err != nil {
		panic(err)
	}
	return n.Client(), func() {
		if err := errors.Join(n.Close(), os.RemoveAll(dir)); err != nil {
			panic(err)
		}
	}
}

func wantHolder(t *testing.T, c *client.Client, want string) {
	t.Helper()
	if got, err := lock.Holder(t.Context(), c, "k"); got != want || err != nil {
		t.Errorf("the holder is %q, %v; want %q", got, err, want)
	}
}

func TestLockTellsWhoHoldsIt(t *testing.T) {
	c := openVia(t, nil)
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	longest := strings.Repeat("é", 128)
	for value, want := range map[string]string{
		"": fmt.Sprintf("process %d on %s", os.Getpid(), host), " ": " ", "a b\r\n\x00\xff": "a b\r\n\x00\xff", longest: longest,
	} {
		l, err := lock.Options{Value: value}.TryAcquire(t.Context(), c, "k", time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := (lock.Options{Value: value}).TryAcquire(t.Context(), c, "k", time.Minute); !errors.Is(err, lock.ErrTaken) {
			t.Errorf("a second contender with the value %q gets %v", value, err)
		}
		wantHolder(t, c, want)
		if err := l.Release(); err != nil {
			t.Fatal(err)
		}
		wantHolder(t, c, "")
	}
}

func TestValueOfMoreThan256BytesIsRefused(t *testing.T) {
	c := openVia(t, nil)
	_, err := lock.Options{Value: strings.Repeat("x", 257)}.Acquire(t.Context(), c, "k", time.Minute)
	if want := "lock: Options.Value has 257 bytes: it may have at most 256"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	wantHolder(t, c, "")
}

func TestLockOfAnotherLibraryNeverLooksFree(t *testing.T) {
	c := openVia(t, nil)
	const random = "ABCDEFGHIJKLMNOPQRSTUVWX27"
	for stored, want := range map[string]string{
		random: random, random + " ": random + " ", "WORKER 7": "WORKER 7", "": "unknown",
		"scheduler.eu-1.example.com 7": "scheduler.eu-1.example.com 7",
	} {
		if err := c.Set(t.Context(), "k", []byte(stored)); err != nil {
			t.Fatal(err)
		}
		wantHolder(t, c, want)
	}
	if _, err := c.Do(t.Context(), "HSET", "hash", "owner", "1"); err != nil {
		t.Fatal(err)
	}
	if got, err := lock.Holder(t.Context(), c, "hash"); err == nil || !strings.Contains(err.Error(), "WRONGTYPE") {
		t.Errorf("the holder of a hash is %q, %v", got, err)
	}
}

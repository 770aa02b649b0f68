package integration

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// counting is a client that increments a key of its own again and again.
type counting struct {
	name string

	mu      sync.Mutex
	answers int
	value   int64 // the last answer
	errs    []string
}

func (c *counting) heard(value int64, failure string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if failure != "" {
		c.errs = append(c.errs, failure)
		return
	}
	c.answers, c.value = c.answers+1, value
}

// countingPace is the time between two increments. While there is no leader, some libraries return
// an error immediately, and a client without a pause would keep a processor busy.
const countingPace = 5 * time.Millisecond

// callClient counts with a Go library until ctx ends.
func (c *counting) callClient(ctx context.Context, incr func(ctx context.Context, key string) (int64, error)) {
	for ; ctx.Err() == nil; time.Sleep(countingPace) {
		value, err := incr(ctx, c.name)
		switch {
		case err == nil:
			c.heard(value, "")
		case ctx.Err() == nil:
			c.heard(0, err.Error())
		}
	}
}

// readProgram takes the answers from the output of a program.
func (c *counting) readProgram(lines *bufio.Scanner) {
	for lines.Scan() {
		if value, err := strconv.ParseInt(lines.Text(), 10, 64); err == nil {
			c.heard(value, "")
		} else {
			c.heard(0, lines.Text())
		}
	}
}

// goOn waits until the client has received the given number of new answers.
func (c *counting) goOn(t *testing.T, more int) {
	t.Helper()
	goal := -1
	harness.Eventually(t, time.Minute, c.name+" goes on", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if goal < 0 {
			goal = c.answers + more
		}
		if c.answers < goal {
			return fmt.Errorf("%d of %d answers, errors: %.2000q", c.answers, goal, c.errs)
		}
		return nil
	})
}

// TestClientsFindTheNextLeader kills the leader while clients write. Their libraries find the next
// leader as they would with Redis Sentinel or Redis Cluster.
func TestClientsFindTheNextLeader(t *testing.T) {
	t.Parallel()
	c, sentinelPorts := startWithSentinelPorts(t)
	c.Nodes[0].Ask("CONFIG", "SET", "redis-mode", "cluster")
	addrs := c.Addrs()
	ctx, stop := context.WithCancel(context.Background())
	var clients []*counting
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	use := func(name string, incr func(ctx context.Context, key string) (int64, error)) {
		client := &counting{name: name}
		clients = append(clients, client)
		running.Go(func() { client.callClient(ctx, incr) })
	}
	run := func(name string, addrs []string, args ...string) {
		client := &counting{name: name}
		clients = append(clients, client)
		cmd := exec.Command(args[0], append(args[1:], addrs...)...)
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		program, err := harness.StartProcess(cmd)
		if err != nil {
			t.Fatal(err)
		}
		running.Go(func() { client.readProgram(bufio.NewScanner(out)) })
		context.AfterFunc(ctx, func() { _ = program.Kill() }) // fails if the program has ended already, which goOn notices
	}

	for name, at := range map[string][]string{"go-redis with Sentinel": addrs, "go-redis with the Sentinel port": sentinelPorts} {
		sentinel := goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: at})
		t.Cleanup(func() { _ = sentinel.Close() })
		use(name, func(ctx context.Context, key string) (int64, error) { return sentinel.Incr(ctx, key).Result() })
	}
	sharded := goredis.NewClusterClient(&goredis.ClusterOptions{
		Addrs:                      addrs,
		ClusterStateReloadInterval: 500 * time.Millisecond, // by default, the client looks for a new leader only after a minute
		MaxRedirects:               8,                      // tries of a command, including those that reached no node
	})
	defer func() { _ = sharded.Close() }()
	use("go-redis with Cluster", func(ctx context.Context, key string) (int64, error) { return sharded.Incr(ctx, key).Result() })
	// By default, rueidis waits for up to a second between two tries.
	soon := func(int, rueidis.Completed, error) time.Duration { return 20 * time.Millisecond }
	for name, options := range map[string]rueidis.ClientOption{
		"rueidis with Sentinel": {InitAddress: addrs, DisableCache: true, Sentinel: rueidis.SentinelOption{MasterSet: "mymaster"}},
		"rueidis with Cluster":  {InitAddress: addrs, DisableCache: true},
	} {
		options.RetryDelay = soon
		var client rueidis.Client
		harness.Eventually(t, time.Minute, name+" connects", func() (err error) {
			client, err = rueidis.NewClient(options)
			return err
		})
		t.Cleanup(client.Close)
		use(name, func(ctx context.Context, key string) (int64, error) {
			return client.Do(ctx, client.B().Incr().Key(key).Build().ToRetryable()).AsInt64()
		})
	}
	harness.Need(t, "/usr/bin/python3", "-c", "import redis")
	run("redis-py with the Sentinel port", sentinelPorts, "/usr/bin/python3", "testdata/count.py", "sentinel", "redis-py with the Sentinel port")
	run("redis-py with Sentinel", addrs, "/usr/bin/python3", "testdata/count.py", "sentinel", "redis-py with Sentinel")
	run("redis-py with Cluster", addrs, "/usr/bin/python3", "testdata/count.py", "cluster", "redis-py with Cluster")
	harness.Need(t, "php", "--ri", "redis")
	run("phpredis with Cluster", addrs, "php", "testdata/count.php", "phpredis with Cluster")

	for _, client := range clients {
		client.goOn(t, 20)
	}
	leader := c.Leader()
	watcher := goredis.NewSentinelClient(&goredis.Options{Addr: c.Others(leader)[0].Resp})
	defer func() { _ = watcher.Close() }()
	news := watcher.Subscribe(ctx, "+switch-master")
	defer func() { _ = news.Close() }()
	if _, err := news.Receive(ctx); err != nil { // the confirmation of the subscription
		t.Fatal(err)
	}
	leader.Kill()
	for _, client := range clients {
		client.goOn(t, 50)
	}
	harness.Eventually(t, time.Minute, "subscribers hear of the next leader", func() error {
		heard, err := news.ReceiveTimeout(ctx, 5*time.Second)
		if message, ok := heard.(*goredis.Message); ok {
			said := strings.Fields(message.Payload) // mymaster, the old address and port, the new ones
			if len(said) != 5 || said[0] != "mymaster" || said[2] == said[4] || !slices.Contains(addrs, said[3]+":"+said[4]) {
				t.Errorf("subscribers heard %q", message.Payload)
			}
			return nil
		}
		// The killed node may have lost its leadership just before. Then its death did not change
		// the leader.
		moved := harness.RunCLI(t, time.Minute, "cluster", "transfer", "--addr", c.Others(leader)[0].Resp)
		return fmt.Errorf("heard %v, %w; now the leadership was moved: %v", heard, err, moved)
	})
	stop()
	running.Wait()
	for _, client := range clients {
		if client.value < int64(client.answers) {
			t.Errorf("%s: %d answers, but the last one was %d: a write is lost", client.name, client.answers, client.value)
		}
	}
}

// checkTopology asks a node as clients of Redis Sentinel and Redis Cluster do, and checks that it
// names the leader. Other requests are tested by the libraries above.
func checkTopology(c *harness.Cluster, n *harness.Node) error {
	_, port, _ := strings.Cut(c.Leader().Resp, ":")
	id := fmt.Sprint(n.Ask("CLUSTER", "MYID"))
	for request, want := range map[string][]string{
		"SENTINEL MASTER mymaster":   {"flags master", "port " + port},
		"SENTINEL REPLICAS mymaster": {"flags slave"},
		"SENTINEL CKQUORUM mymaster": {"OK 3 usable Sentinels"},
		"CLUSTER NODES":              {"myself,", id},
		"CLUSTER INFO":               {"cluster_state:ok\r\n"},
	} {
		got := fmt.Sprint(n.Ask(strings.Fields(request)...))
		for _, text := range want {
			if !strings.Contains(got, text) {
				return fmt.Errorf("%s: %q is not in %s", request, text, got)
			}
		}
	}
	return nil
}

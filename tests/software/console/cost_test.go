package console

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

var costKeys = flag.Int("cost", 0, "measure what an open console costs a node with this many `keys`")

// TestCost prints how soon each page is shown, and what it costs the node while it is open.
func TestCost(t *testing.T) {
	if *costKeys == 0 {
		t.Skip("needs -cost")
	}
	n := harness.StartCluster(t, 1).Nodes[0]
	db := harness.DialRedis(t, n.Resp)
	for i := 0; i < *costKeys; {
		args := []string{"MSET"}
		for end := i + 10_000; i < end; i++ {
			args = append(args, fmt.Sprintf("shop/%03d/order/%08d", i/100_000, i), "v")
		}
		if db.Do(args...) != harness.OK {
			run(t, n, args...)
		}
	}
	awaitLevel(t, n)
	run(t, n, "RPUSH", "shop/zz/jobs", "the last key of all")
	measure := func(what string) {
		const seconds = 20
		before := cpuTime(t, n)
		for i := range 5 * seconds { // the page has to follow these writes
			db.Do("SET", "shop/000/order/00000001", fmt.Sprint(i))
			harness.Sleep(t.Context(), time.Second/5)
		}
		t.Logf("%s: %.2f %% of a core", what, 100*(cpuTime(t, n)-before).Seconds()/seconds)
	}
	harness.Sleep(t.Context(), 10*time.Second) // the node writes the hints of its new segments
	measure("no console")
	b := openBrowser(t)
	for _, page := range [][2]string{{"/", "Writes per second"}, {"/keys?prefix=shop/", "000/"}, {"/keys?key=shop/000/order/00000001", "00000099"}, {"/queues", "the last key of all"}} {
		begin := time.Now()
		b.open(n, page[0])
		b.sees("main", page[1])
		t.Logf("%s: shown after %v", page[0], time.Since(begin).Round(time.Millisecond))
		measure(page[0])
	}
}

// cpuTime returns how long a node's process has run on a processor.
func cpuTime(t *testing.T, n *harness.Node) time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID()))
	if err != nil {
		t.Fatal(err)
	}
	var user, system int64 // in hundredths of a second
	if _, err := fmt.Sscan(strings.Join(strings.Fields(string(stat))[13:15], " "), &user, &system); err != nil {
		t.Fatal(err)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}

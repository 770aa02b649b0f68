package world

// The programs in this file check nothing. They take what the others need.

import (
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// hotKey is a counter that slow scripts use. Other writes of it wait for them.
const hotKey = "hot"

// slowScript takes about a millisecond for each four turns.
const slowScript = `redis.call('INCR', KEYS[1]) for _ = 1, ARGV[1] do redis.call('EXISTS', 'nothing') end return 1`

func runSlowScripts(p *program) {
	for range 1 + rand.IntN(3) {
		p.repeat(6*time.Second, func() {
			c := plain{net: p.net, addr: p.anyMachine().at(respPort)}
			defer c.close()
			key, turns := []string{hotKey, "cold"}[rand.IntN(2)], 1000<<rand.IntN(6)
			began := time.Now()
			reply, err := c.do(time.Minute, "EVAL", slowScript, "1", key, strconv.Itoa(turns))
			p.note("", "a script on %q ran for %v: %v %v", key, time.Since(began).Round(time.Millisecond), reply, err)
		})
	}
}

// beGreedy sends bursts of large writes and reads, and leaves the replies unread.
func beGreedy(p *program) {
	value := strings.Repeat("g", 16<<10)
	p.repeat(5*time.Second, func() {
		c := plain{net: p.net, addr: p.anyMachine().at(respPort)}
		defer c.close()
		var burst []byte
		for i := range 4 << rand.IntN(4) {
			burst = append(burst, harness.Encode("SET", "greedy/"+strconv.Itoa(i%4), value)...)
		}
		burst = append(burst, strings.Repeat(string(harness.Encode("GET", "greedy/0")), 100)...)
		if c.open(10*time.Second) == nil {
			_, _ = c.conn.Write(burst) // the node may refuse it
			time.Sleep(upTo(8 * time.Second))
		}
	})
}

package world

// A node probes a worker's connection before some jobs: it sends the first byte of the reply alone,
// and waits. A needless probe gives no wrong answer, so the program in this file counts them.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// sidekiqJob is what a node takes for a job without any setting, in a key such as queue:a.
const sidekiqJob = `{"class":"Job"}`

// countProbes takes some jobs in a row, after a pause.
func countProbes(p *program) {
	p.repeat(2*time.Second, func() {
		const jobs = 4
		key, m := fmt.Sprint("queue:probed-", rand.Uint64()), p.anyMachine()
		c := plain{net: p.net, addr: m.at(respPort)}
		defer c.close()
		if !c.exchange(time.Second, append([]string{"RPUSH", key}, slices.Repeat([]string{sidekiqJob}, jobs)...)...).ok() {
			return
		}
		time.Sleep(4 * time.Second)
		probes := 0
		for range jobs {
			probed, ok := c.popProbed(key)
			if !ok {
				return
			}
			if probed {
				probes++
			}
		}
		if probes > 0 && p.objects(oneProbe, probes > 1, false) {
			p.object(oneProbe, "after one pause, %s has probed %d of %d pops", m.name, probes, jobs)
		}
	})
}

// popProbed fails unless the job comes so soon that the next pop follows no silence.
func (c *plain) popProbed(key string) (probed, ok bool) {
	want := fmt.Sprintf("$%d\r\n%s\r\n", len(sidekiqJob), sidekiqJob)
	err := c.open(time.Second)
	if err == nil {
		_, err = c.conn.Write(harness.Encode("LPOP", key))
	}
	reply := make([]byte, len(want))
	for got := 0; err == nil && got < len(reply); {
		var n int
		n, err = c.conn.Read(reply[got:])
		probed = probed || got == 0 && n == 1
		got += n
	}
	return probed, err == nil && string(reply) == want
}

package server

import (
	"fmt"
	"testing"
	"time"
)

func TestScriptsThatTurnColdAreAppliedOnceThroughAnyNode(t *testing.T) {
	t.Parallel()
	const script = `EVAL "redis.call('INCR', 'runs') return redis.call('INCR', ARGV[1])" 0 `
	for _, step := range []string{script, "ONCE 0123456789ab% ^ " + script, "MULTI;INCR runs;HINCRBY h "} {
		c := &costCluster{row: costRow{once: steps("<64|SET k@ 1;HSET h k@ 1 pad@ {900};_;>")}}
		tail := ""
		if step[0] == 'M' {
			tail = " 1;EXEC"
		}
		withHolding(t, func(h *holding) {
			c.holding = h
			c.fill()
			for _, at := range h.roles()[:2] {
				stop := c.prepare("cold", 0, at)
				h.set("runs", "0")
				c.row.steps = steps(step + "warm" + tail)
				c.phase(at, 0, 1, 16)
				time.Sleep(5 * time.Second)
				c.row.steps = steps(step + "k#" + tail)
				if trips := c.phase(at, 0, 64, 1); trips > 4 {
					h.t.Errorf("%s: a cold call takes as long as %.1f reads", step, trips)
				}
				stop()
				h.mustHave("runs", fmt.Sprint(16+64))
			}
		}, c.configure)
	}
}

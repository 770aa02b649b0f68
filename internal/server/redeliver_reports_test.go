package server

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/server/admin/doctor"
)

// awaitFinding waits until the node's overview has a finding that needs action, and has a text.
func (m *rackMachine) awaitFinding(text string) {
	m.rack.t.Helper()
	m.rack.await("the finding "+text, func() bool {
		var report doctor.Report
		_ = json.Unmarshal([]byte(m.do("RAFTCASK OVERVIEW")), &report) // an error has no findings
		for _, f := range report.Findings {
			if f.Status == doctor.Action && strings.Contains(f.Text+f.Remedy, text) {
				return true
			}
		}
		return false
	})
}

// awaitMetric waits until the sum of a metric over all nodes has a value.
func (r *rack) awaitMetric(name string, want float64) {
	r.t.Helper()
	r.await(fmt.Sprint(name, " = ", want), func() bool {
		sum := 0.0
		for _, m := range r.machines {
			families, _ := m.server.Load().registry.Gather() // other collectors may fail
			for _, f := range families {
				if f.GetName() == name {
					sum += f.GetMetric()[0].GetGauge().GetValue() + f.GetMetric()[0].GetCounter().GetValue()
				}
			}
		}
		return sum == want
	})
}

func TestUnconfirmedReturnedAndGivenUpJobsAreCounted(t *testing.T) {
	t.Parallel()
	withRack(t, 3, protectQueues, func(r *rack) {
		m := r.roles()[1]
		m.dial("SELECT 3", "RPUSH queue:a x y")
		for _, returned := range []int64{0, 2} {
			m.leaveUnread("SELECT 3", "LPOP queue:a 2", "PING")
			r.await("the queue's counts on a follower", func() bool {
				q := doctor.QueuesOf(m.server.Load().view.Latest().Nodes)
				return len(q) == 1 && q[0].DB == 3 && string(q[0].Key) == "queue:a" && q[0].Unconfirmed == 2 && q[0].Returned == returned
			})
			r.awaitMetric("raftcask_jobs_unconfirmed", 2)
			time.Sleep(jobsAreBack)
			r.awaitMetric("raftcask_jobs_unconfirmed", 0)
		}
		m.leaveUnread("SELECT 3", "LPOP queue:a 2", "PING")
		r.leader().awaitFinding("2 jobs stopped returning")
		r.awaitMetric("raftcask_jobs_returned_total", 4)
		r.awaitMetric("raftcask_jobs_given_up_total", 2)
	})
}

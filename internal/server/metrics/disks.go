package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
)

// diskCollector shows what has happened to data directories. Each node shows all that it hears of,
// because the node with the fault may be unable to check a scraper's password.
type diskCollector struct {
	nodes func() []cluster.Status
}

// Describe sends nothing, so the registry checks the metrics only when they are collected.
func (diskCollector) Describe(chan<- *prometheus.Desc) {}

func (c diskCollector) Collect(to chan<- prometheus.Metric) {
	group := prometheus.Labels{"group": "0"}
	faults := prometheus.NewDesc("raftcask_disk_fault",
		"1 while the data directory of a member has this fault: damaged, set-back, empty or last-copy.", []string{"member", "fault"}, group)
	stages := prometheus.NewDesc("raftcask_disk_healing",
		"1 while the healing of a member is at this stage: waiting, copying, manual (it needs a person), or healed (for a day).", []string{"member", "stage"}, group)
	disks := map[string]*cluster.DiskState{} // two nodes may have one name
	for _, st := range c.nodes() {
		if !disks[st.ID].Troubled() && (st.Disk != nil || disks[st.ID] == nil) {
			disks[st.ID] = st.Disk
		}
	}
	for member, disk := range disks {
		for _, fault := range []datadir.Fault{datadir.Damaged, datadir.RolledBack, datadir.Empty, datadir.LastCopy} {
			to <- prometheus.MustNewConstMetric(faults, prometheus.GaugeValue, Truth(disk.Troubled() && disk.Fault == fault), member, string(fault))
		}
		for _, stage := range []cluster.Stage{cluster.StageWaiting, cluster.StageCopying, cluster.StageManual, cluster.StageHealed} {
			to <- prometheus.MustNewConstMetric(stages, prometheus.GaugeValue, Truth(disk != nil && disk.Stage == stage), member, string(stage))
		}
	}
}

// OfDamagedNode returns the metrics of a node that waits to be healed.
func OfDamagedNode(name string, p *cluster.DamagedNode) prometheus.Gatherer {
	registry := NewRegistry()
	registry.MustRegister(diskCollector{func() []cluster.Status { return []cluster.Status{{ID: name, Disk: p.State()}} }})
	return registry
}

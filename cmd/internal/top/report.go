package top

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
)

// report is one screen, or one line of JSON. Tools read the JSON names. A figure that is not known
// is nil.
type report struct {
	Time      time.Time       `json:"time"`
	ClusterID string          `json:"cluster_id"`
	Leader    string          `json:"leader"`
	Summary   string          `json:"summary"`
	PerSecond *float64        `json:"commands_per_second"` // of the nodes whose rate is known
	Nodes     []nodeRow       `json:"nodes"`
	Commands  []commandRow    `json:"commands"`
	Clients   []clientRow     `json:"clients"`
	Slow      []slowCommand   `json:"slow_commands"`
	Lacks     map[part]string `json:"missing,omitempty"` // why a list is empty or incomplete

	first    bool // no node has answered twice yet
	answered bool // some node has answered
}

type nodeRow struct {
	ID             string       `json:"id"`
	Addr           string       `json:"resp_addr"`
	Role           cluster.Role `json:"role"`
	Answers        bool         `json:"answers"` // it has answered top itself
	Problem        string       `json:"problem,omitempty"`
	Behind         *uint64      `json:"behind"`
	PerSecond      *float64     `json:"commands_per_second"`
	MeanMicros     *float64     `json:"mean_us"`
	WriteP99Micros *int64       `json:"write_p99_us"`
	Connections    *int64       `json:"connections"`
	MemoryBytes    *int64       `json:"memory_bytes"`
	DiskBytes      *int64       `json:"disk_bytes"`
	DiskPercent    *int         `json:"disk_full_percent"`

	term uint64
}

type commandRow struct {
	Name       string  `json:"name"`
	PerSecond  float64 `json:"commands_per_second"`
	MeanMicros float64 `json:"mean_us"`
}

// clientKey is what the connections of one client have in common.
type clientKey struct {
	Name string `json:"name"`
	Host string `json:"host"`
	User string `json:"user"`
}

type clientRow struct {
	clientKey
	Connections int     `json:"connections"`
	PerSecond   float64 `json:"commands_per_second"`
}

type slowCommand struct {
	Node   string    `json:"node"`
	ID     int64     `json:"id"` // as in SLOWLOG on that node
	At     time.Time `json:"time"`
	Micros int64     `json:"duration_us"`
	Args   []word    `json:"args"`
	Addr   string    `json:"client_addr"`
	Name   string    `json:"client_name"`

	newer int // how many commands of its node are newer; At has only whole seconds
}

// word is an argument of a command, which may have any bytes.
type word string

// MarshalJSON writes a string, or {"base64": …} for bytes that are not UTF-8.
func (w word) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(w)) {
		return json.Marshal(string(w))
	}
	return json.Marshal(map[string][]byte{"base64": []byte(w)})
}

// report sums up the last answers.
func (w *watcher) report(now time.Time) *report {
	answering := w.answering()
	r := &report{Time: now, ClusterID: w.cluster.ClusterID, Nodes: []nodeRow{}, Slow: []slowCommand{}, Lacks: map[part]string{}, answered: len(answering) > 0}
	loads, clients, meters := map[string]load{}, map[clientKey]clientRow{}, map[string]meter{}
	for _, m := range w.members() {
		row, l := describe(&m), answering[m.ID]
		if m.Vitals != nil {
			meters[m.ID] = w.meters[m.ID].after(m.Vitals.Activity)
			row.PerSecond = meters[m.ID].perSecond
		}
		if l == nil {
			r.Nodes = append(r.Nodes, w.silent(row, now, r.answered))
			continue
		}
		own := l.commandLoads()
		row.addAnswer(l.last, own)
		r.Nodes = append(r.Nodes, row)
		for name, more := range own {
			loads[name] = loads[name].plus(more)
		}
		l.addClients(clients)
		r.Slow = append(r.Slow, l.last.slow...)
		maps.Copy(r.Lacks, l.last.lacks)
	}
	w.meters = meters
	r.Commands, r.Clients = busiestCommands(loads), busiestClients(clients)
	slices.SortStableFunc(r.Slow, func(a, b slowCommand) int { return cmp.Or(b.At.Compare(a.At), a.newer-b.newer) })
	r.Slow = r.Slow[:min(len(r.Slow), listed)]
	r.sumUp(&w.cluster)
	return r
}

// members returns one status for each name. A node that heals is a member under two ids for a
// while.
func (w *watcher) members() []cluster.Status {
	members := slices.Clone(w.cluster.Members)
	slices.SortStableFunc(members, func(a, b cluster.Status) int {
		return cmp.Or(strings.Compare(a.ID, b.ID), compareBool(a.Role == cluster.RoleUnreachable, b.Role == cluster.RoleUnreachable))
	})
	return slices.CompactFunc(members, func(a, b cluster.Status) bool { return a.ID == b.ID })
}

// describe returns what the cluster says about a node.
func describe(m *cluster.Status) nodeRow {
	row := nodeRow{ID: m.ID, Addr: m.RespAddr, Role: m.Role, Problem: m.Problem, term: m.Term}
	if m.Role == cluster.RoleUnreachable {
		return row
	}
	row.Behind, row.DiskBytes = new(m.Behind), new(m.DiskBytes)
	if v := m.Vitals; v != nil {
		row.Connections, row.DiskPercent = new(v.Clients.Used), new(v.Disk.Percent())
		if v.Memory.Used > 0 { // only Linux tells it
			row.MemoryBytes = new(v.Memory.Used)
		}
		if v.Activity.WriteP99US > 0 {
			row.WriteP99Micros = new(v.Activity.WriteP99US)
		}
	}
	return row
}

// addAnswer adds what the node itself says.
func (row *nodeRow) addAnswer(s *sample, loads map[string]load) {
	if row.Role == cluster.RoleUnreachable {
		row.Problem = "answers here, but the other nodes have not heard from it"
	}
	row.Answers, row.Role, row.term = true, cmp.Or(s.role, cluster.RoleCandidate), s.term
	if s.commands == nil {
		return
	}
	row.PerSecond = nil
	if loads == nil {
		return
	}
	var all, onData load
	for name, l := range loads {
		all = all.plus(l)
		if isOnData(name) {
			onData = onData.plus(l)
		}
	}
	row.PerSecond, row.MeanMicros = new(rounded(all.calls)), onData.meanMicros()
}

// silent returns the row of a node that has not answered. The figures of the cluster stay only if
// the node was never reached from here. Otherwise they may be from before its failure.
func (w *watcher) silent(row nodeRow, now time.Time, othersAnswer bool) nodeRow {
	var heard time.Time
	for _, l := range w.links {
		if l.last != nil && l.last.Node == row.ID && l.last.at.After(heard) {
			heard = l.last.at
		}
	}
	why, frozen := "", false
	if l := w.links[row.Addr]; l != nil && errors.Is(l.err, errLate) {
		frozen = l.accepted.Load()
	} else if l != nil && l.err != nil {
		why = ": " + reason(l.err)
	}
	if heard.IsZero() && !frozen && othersAnswer && row.Role != cluster.RoleUnreachable {
		row.Problem = cmp.Or(row.Problem, "not reached from here, so the lists lack it"+why)
		return row
	}
	problem := "no answer"
	if !heard.IsZero() {
		problem += " for " + age(now.Sub(heard))
	}
	return nodeRow{ID: row.ID, Addr: row.Addr, Role: cluster.RoleUnreachable, Problem: problem + why}
}

// reason returns the cause of an error, without the text around it.
func reason(err error) string {
	if number, ok := errors.AsType[syscall.Errno](err); ok {
		return number.Error()
	}
	if refused, ok := errors.AsType[*client.ServerError](err); ok {
		return refused.Text
	}
	return err.Error()
}

// sumUp finds the leader and the total rate. The roles are newer than the cluster's description.
func (r *report) sumUp(described *cluster.Members) {
	var term uint64
	silent := 0
	for _, n := range r.Nodes {
		if n.Role == cluster.RoleLeader && n.term >= term {
			r.Leader, term = n.ID, n.term
		}
		if n.Role == cluster.RoleUnreachable {
			silent++
		}
		if n.PerSecond != nil {
			r.PerSecond = new(rounded(*cmp.Or(r.PerSecond, new(0.0)) + *n.PerSecond))
		}
	}
	known := 0
	for _, m := range described.Members {
		if m.Role == cluster.RoleUnreachable {
			known++
		}
	}
	switch {
	case !r.answered:
		r.Summary = "no node answers; still trying"
	case r.Leader == "":
		r.Summary = "no leader answers"
	case silent > known:
		r.Summary = fmt.Sprintf("no answer from %d of %d nodes", silent, len(r.Nodes))
	case !described.Writes && r.Leader != described.Leader:
		r.Summary = "a new leader was elected"
	default:
		r.Summary = described.Summary
	}
	if !described.Writes { // only a leader knows the lag
		for i := range r.Nodes {
			r.Nodes[i].Behind = nil
		}
	}
}

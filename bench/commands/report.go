package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

// The targets, as multiples of Redis's processor time.
const worstTarget, largeTarget, smallTarget = 30, 5.0, 3.5

const method = `## Method

%v
- %s, with ` + "`appendonly yes` and `appendfsync everysec`" + `.
- %s.
- Each server is one node on loopback. Raftcask and etcd sync each write.
- A time is the processor time of the server for one call, in µs, less what the server uses when it is idle. It is the median of up to %d
  samples. A sample of the Redis protocol is a pipeline of up to %d commands; the calls of other APIs are sent one by one. Work that a server
  puts off, such as merges, does not count.
- For Consul's API, the SDK and the command line, the time of the client counts too. The engine runs in the benchmark's process, without syncs.
- The calls in one row undo each other, so that the data keeps its size, and the row has their mean. A call that cannot be undone gets new data
  each time, and is sent alone. [rows.txt](../commands/rows.txt) has the commands.
- *Logged* is the number of bytes that raftcask logs for a call that is sent alone.
- *Growth* is the time at the large size, divided by that at the small one. A row with "of all" in its name must touch all data. It is sorted by its
  growth divided by that of the data.

`

// results has the rows of each part of the benchmark.
type results struct{ commands, etcd, clients, engine []row }

func (r results) page(about string, withBefore bool) string {
	besideRedis, withoutRedis := byPeer(r.commands)
	besideEtcd, withoutEtcd := byPeer(r.etcd)
	p := &report{withBefore: withBefore}
	p.WriteString("# The cost of each command\n\n")
	p.summary(besideRedis)
	p.WriteString(about)
	p.comparison("Commands beside Redis", "Redis", besideRedis)
	p.growth("Commands that this Redis lacks", withoutRedis)
	p.comparison("etcd's API beside etcd", "etcd", besideEtcd)
	p.growth("etcd's API", withoutEtcd)
	p.growth("Consul's API, the SDK and the command line", r.clients)
	p.withBefore = false // the engine is that of this checkout
	p.table("The engine", nil, r.engine, row.excessGrowth, func([roles]cost) string { return "" })
	return strings.TrimSuffix(p.String(), "\n")
}

// report is the page of results.
type report struct {
	strings.Builder
	withBefore bool
}

func (p *report) summary(rows []row) {
	if len(rows) == 0 {
		return
	}
	p.WriteString("| processor time of one node | × Redis | target | |\n|---|--:|--:|---|\n")
	line := func(what string, figure, target float64) {
		fmt.Fprintf(p, "| %s | **%.2f** | %.1f | %s |\n", what, figure, target, program.Verdict(figure <= target))
	}
	bound := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return r.exempt })
	if len(bound) > 0 {
		worst := slices.MaxFunc(bound, func(a, b row) int { return cmp.Compare(a.worstRatio(), b.worstRatio()) })
		line("the worst row, except RENAME, MOVE, COPY and BITOP of long strings: "+worst.name, worst.worstRatio(), worstTarget)
	}
	line("the median of large keys", rounds.Of(rows, func(r row) float64 { return ratio(r.large) }).Median(), largeTarget)
	line("the median of small keys", rounds.Of(rows, func(r row) float64 { return ratio(r.small) }).Median(), smallTarget)
	above := slices.DeleteFunc(bound, func(r row) bool { return r.worstRatio() <= worstTarget })
	fmt.Fprintf(p, "\nOf %d rows beside Redis, %d miss the first target.\n\n", len(rows), len(above))
}

// comparison prints rows that have a peer, the worst first.
func (p *report) comparison(title, peerName string, rows []row) {
	columns := []string{peerName, "× " + peerName, "logged"}
	p.table(title, columns, rows, row.worstRatio, func(costs [roles]cost) string {
		return fmt.Sprintf(" %.1f | %.1f | %.0f |", costs[peer].micros, ratio(costs), costs[ours].loggedBytes)
	})
}

// growth prints rows without a peer, the worst first.
func (p *report) growth(title string, rows []row) {
	p.table(title, []string{"logged"}, rows, row.excessGrowth, func(costs [roles]cost) string {
		return fmt.Sprintf(" %.0f |", costs[ours].loggedBytes)
	})
}

// table prints the time and the further columns for each size. cells makes the further columns.
func (p *report) table(title string, columns []string, rows []row, badness func(row) float64, cells func([roles]cost) string) {
	if len(rows) == 0 {
		return
	}
	if p.withBefore {
		columns = append(columns, "before")
	}
	further := strings.Join(append([]string{"µs"}, columns...), " | ")
	fmt.Fprintf(p, "## %s\n\n| row | sizes | small, %s | large, %s | growth |\n|---|---|%s\n",
		title, further, further, strings.Repeat("--:|", 2*len(columns)+3))
	for _, r := range slices.SortedStableFunc(slices.Values(rows), func(a, b row) int { return cmp.Compare(badness(b), badness(a)) }) {
		fmt.Fprintf(p, "| %s | %d, %d %s |", r.name, r.sizes.small, r.sizes.large, r.sizes.unit)
		for _, costs := range [][roles]cost{r.small, r.large} {
			fmt.Fprintf(p, " %.1f |%s%s", costs[ours].micros, cells(costs), p.beforeCell(costs[earlier]))
		}
		fmt.Fprintf(p, " %.1f |\n", r.growth())
	}
	p.WriteString("\n")
}

func (p *report) beforeCell(c cost) string {
	switch {
	case !p.withBefore:
		return ""
	case c == cost{}:
		return " – |"
	}
	return fmt.Sprintf(" %.1f |", c.micros)
}

// byPeer separates the rows that the peer has run from the others.
func byPeer(rows []row) (compared, alone []row) {
	for _, r := range rows {
		if r.small[peer].micros > 0 && r.large[peer].micros > 0 {
			compared = append(compared, r)
		} else {
			alone = append(alone, r)
		}
	}
	return compared, alone
}

func ratio(costs [roles]cost) float64 { return costs[ours].micros / costs[peer].micros }

func (r row) worstRatio() float64 { return max(ratio(r.small), ratio(r.large)) }

func (r row) growth() float64 { return r.large[ours].micros / r.small[ours].micros }

// excessGrowth is 1 if the time grows as much as what the row must touch.
func (r row) excessGrowth() float64 {
	if strings.Contains(r.name, " of all") {
		return r.growth() * float64(r.sizes.small) / float64(r.sizes.large)
	}
	return r.growth()
}

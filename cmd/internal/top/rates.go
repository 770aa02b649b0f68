package top

// This file turns counters into rates.

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// load is work per second.
type load struct{ calls, micros float64 }

func (l load) plus(other load) load { return load{l.calls + other.calls, l.micros + other.micros} }

// meanMicros returns nil without calls.
func (l load) meanMicros() *float64 {
	if l.calls == 0 {
		return nil
	}
	return new(rounded(l.micros / l.calls))
}

func rounded(x float64) float64 { return math.Round(x*100) / 100 }

// seconds returns the time between a node's last two answers, or 0 unless they are from one
// process.
func (l *link) seconds() float64 {
	if l.before == nil || l.before.Node != l.last.Node || l.before.Started != l.last.Started {
		return 0
	}
	return l.last.at.Sub(l.before.at).Seconds()
}

// commandLoads returns the load of each command that has run between a node's last two answers, or
// nil if that is not known.
func (l *link) commandLoads() map[string]load {
	seconds := l.seconds()
	if seconds == 0 || l.before.commands == nil || l.last.commands == nil {
		return nil
	}
	before := l.before.commands
	for name, earlier := range before {
		if now := l.last.commands[name]; now.count < earlier.count || now.micros < earlier.micros {
			before = nil // CONFIG RESETSTAT has cleared all counters
		}
	}
	loads := map[string]load{}
	for name, now := range l.last.commands {
		all := float64(now.count - before[name].count)
		others := all - l.last.ownCalls(name)
		if others > 0 {
			loads[name] = load{others / seconds, float64(now.micros-before[name].micros) * others / all / seconds}
		}
	}
	return loads
}

// ownCalls returns how many calls of a command it has taken to get the sample.
func (s *sample) ownCalls(name string) float64 {
	for _, r := range requests {
		if r.name == name && s.lacks[r.part] == "" {
			return 1
		}
	}
	if name == "raftcask|overview" {
		return 1
	}
	return 0
}

// isOnData reports whether a command of INFO commandstats reads or writes keys.
func isOnData(name string) bool {
	container, _, _ := strings.Cut(name, "|")
	spec, found := command.Find([]byte(container))
	if !found {
		return false
	}
	for _, sub := range spec.Subs {
		if sub.Name == name {
			spec = sub
		}
	}
	return spec.Class.Data() || spec.Carrier != nil
}

func busiestCommands(loads map[string]load) []commandRow {
	rows := []commandRow{}
	for name, l := range loads {
		rows = append(rows, commandRow{Name: name, PerSecond: rounded(l.calls), MeanMicros: *l.meanMicros()})
	}
	slices.SortFunc(rows, func(a, b commandRow) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond), strings.Compare(a.Name, b.Name))
	})
	return rows[:min(len(rows), listed)]
}

// addClients adds the connections of a node to their clients.
func (l *link) addClients(clients map[clientKey]clientRow) {
	seconds := l.seconds()
	if seconds == 0 || l.before.clients == nil {
		return
	}
	for id, c := range l.last.clients {
		if c.Name == ownName && c.command == "client|list" {
			continue
		}
		row := clients[c.clientKey]
		row.clientKey = c.clientKey
		row.Connections++
		row.PerSecond += float64(c.commands-min(l.before.clients[id].commands, c.commands)) / seconds
		clients[c.clientKey] = row
	}
}

// ownName is the name of the connections of the raftcask program.
const ownName = "raftcask-cli"

func busiestClients(clients map[clientKey]clientRow) []clientRow {
	rows := []clientRow{}
	for _, row := range clients {
		if row.PerSecond > 0 {
			row.PerSecond = rounded(row.PerSecond)
			rows = append(rows, row)
		}
	}
	slices.SortFunc(rows, func(a, b clientRow) int {
		return cmp.Or(cmp.Compare(b.PerSecond, a.PerSecond),
			strings.Compare(a.Name, b.Name), strings.Compare(a.Host, b.Host), strings.Compare(a.User, b.User))
	})
	return rows[:min(len(rows), listed)]
}

// meter gives the rate of a node from what it tells the other nodes, for want of its own INFO.
type meter struct {
	last      vitals.Activity
	perSecond *float64
}

// after returns the meter after a measurement. A node measures on its own schedule, so the same
// measurement may come again, or an older one.
func (m meter) after(now vitals.Activity) meter {
	count := func(a vitals.Activity) float64 { return float64(a.Reads + a.Writes + a.Refused + a.Unknown) }
	switch ms := now.UptimeMS - m.last.UptimeMS; {
	case !now.Started.Equal(m.last.Started):
		return meter{last: now}
	case ms > 0:
		return meter{now, new(rounded((count(now) - count(m.last)) * 1000 / float64(ms)))}
	}
	return m
}

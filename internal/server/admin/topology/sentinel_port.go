package topology

// This file has what only the Sentinel port shows: its ROLE and INFO, and the other such ports.

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// otherSentinels returns the other nodes as Sentinels, on the kind of port that the client uses.
func (s *Finder) otherSentinels(ctx context.Context, nodes []Node) []Node {
	if dispatch.AtSentinel(ctx) {
		return s.otherSentinelPorts(nodes, dispatch.UsesTLS(ctx))
	}
	self := hexID(s.Node.ID())
	return slices.DeleteFunc(slices.Clone(nodes), func(p Node) bool { return p.ID == self })
}

func (s *Finder) otherSentinelPorts(nodes []Node, withTLS bool) (others []Node) {
	self := hexID(s.Node.ID())
	for _, p := range nodes {
		if ports := s.portsOf(p.ID); ports.SentinelAddr != "" && p.ID != self && !ports.refuses(withTLS) {
			p.Host, p.Port = SplitAddr(ports.SentinelAddr)
			others = append(others, p)
		}
	}
	return others
}

// SentinelRole answers ROLE on the Sentinel port.
func (s *Finder) SentinelRole() command.Reply {
	return command.Array(command.BulkString("sentinel"), command.Array(command.BulkString(s.MasterName())))
}

// SentinelInfo answers INFO on the Sentinel port, given the sections of the Redis port.
func (s *Finder) SentinelInfo(ctx context.Context, args [][]byte, sections []describe.Section) command.Reply {
	sections = slices.DeleteFunc(sections, func(section describe.Section) bool {
		return !slices.Contains([]string{"Server", "Clients", "Stats", "CPU"}, section.Title)
	})
	_, port := SplitAddr(s.Own.SentinelAddr)
	own := map[string]string{"redis_mode": "sentinel", "run_id": hexID(s.Node.ID()), "tcp_port": strconv.Itoa(port)}
	for at, section := range sections {
		sections[at].Lines = func() []describe.Param {
			lines := section.Lines()
			for i, line := range lines {
				if value, differs := own[line.Name]; differs {
					lines[i].Value = value
				}
			}
			return lines
		}
	}
	return describe.Info(args, append(sections, s.sentinelSection(dispatch.UsesTLS(ctx))))
}

func (s *Finder) sentinelSection(withTLS bool) describe.Section {
	lines := []describe.Param{
		{Name: "sentinel_masters", Value: "0"}, {Name: "sentinel_tilt", Value: "0"},
		{Name: "sentinel_tilt_since_seconds", Value: "-1"}, {Name: "sentinel_running_scripts", Value: "0"},
		{Name: "sentinel_scripts_queue_length", Value: "0"}, {Name: "sentinel_simulate_failure_flags", Value: "0"},
	}
	if w := s.watchedFor(withTLS).Load(); w != nil {
		status := "ok"
		if !w.master.Alive {
			status = "odown"
		}
		lines[0].Value = "1"
		lines = append(lines, describe.Param{Name: "master0", Value: fmt.Sprintf("name=%s,status=%s,address=%s:%d,slaves=%d,sentinels=%d",
			s.MasterName(), status, w.master.Host, w.master.Port, len(w.replicas), len(w.sentinels)+1)})
	}
	return describe.Section{Title: "Sentinel", Lines: func() []describe.Param { return lines }}
}

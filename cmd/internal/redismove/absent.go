package redismove

// This file names the commands that the programs use, and that the target lacks. It also
// warns of a target that they will take for a Redis Cluster.

import (
	"context"
	"maps"
	"slices"
	"strings"
)

// administration has the commands with which servers, their operators and this program talk to a
// server. No application misses them: one that reads the times of fields also sets some. The last
// line has what raftcask's own subcommands and its HTTP port send, such as get, list and export.
var administration = strings.Fields(`acl asking bgrewriteaof bgsave client|capa cluster commandlog
	config debug failover hpexpiretime hpttl lastsave latency lolwut memory module pfdebug pfselftest psync
	raftcask replconf replicaof restore-asking save sentinel shutdown slaveof slowlog sync
	changes consul etcd|keys getrev range`)

// calledCommands returns the names in an answer to INFO commandstats, such as "object|freq".
func calledCommands(stats state) (names []string) {
	for field, line := range stats {
		name, isCommand := strings.CutPrefix(field, "cmdstat_")
		container, _, _ := strings.Cut(name, "|")
		if slices.Contains(administration, container) || slices.Contains(administration, name) {
			continue
		}
		if isCommand && parseFields(line).number("calls") > 0 {
			names = append(names, strings.ToLower(name))
		}
	}
	return names
}

// absentees warns once of each command that the source has run and the target lacks.
type absentees struct {
	asked  map[string]bool
	unsure bool // it has warned that one side does not tell
}

// look takes the answers of the source's servers to INFO commandstats.
func (a *absentees) look(ctx context.Context, p *pair, stats []state) error {
	fresh := map[string]bool{}
	for _, s := range stats {
		if _, counts := s["# Commandstats"]; !counts {
			a.warnUnsure(p, "the source does not count them in INFO commandstats")
		}
		for _, name := range calledCommands(s) {
			if !a.asked[name] {
				fresh[name] = true
			}
		}
	}
	if len(fresh) == 0 {
		return nil
	}
	absent, err := p.to.lacking(ctx, slices.Sorted(maps.Keys(fresh)))
	if unlessProblem(err) != nil {
		return err
	}
	maps.Copy(fresh, a.asked)
	a.asked = fresh
	if err != nil {
		a.warnUnsure(p, err.Error())
	} else if absent != nil {
		names := strings.ToUpper(strings.ReplaceAll(strings.Join(absent, ", "), "|", " "))
		p.shown.Say("warning: the source has run commands that the target lacks, so the programs that send them will fail there: %s", names)
	}
	return nil
}

func (a *absentees) warnUnsure(p *pair, why string) {
	if !a.unsure {
		p.shown.Say("warning: it is not known whether the target has all commands that the programs use: %s", why)
	}
	a.unsure = true
}

// lacking returns those of some commands that a server does not have.
func (s server) lacking(ctx context.Context, names []string) (absent []string, _ error) {
	const subcommandsAt = 9 // in a description; Redis 6 has none
	ask := command{"COMMAND", "INFO"}
	for _, name := range names {
		container, _, _ := strings.Cut(name, "|")
		ask = append(ask, container)
	}
	descriptions, err := s.one(ctx, ask...)
	if err != nil {
		return nil, err
	}
	for i, name := range names {
		description := at(descriptions, i)
		subcommands := list(at(description, subcommandsAt))
		found := description != nil
		if strings.Contains(name, "|") && len(subcommands) > 0 {
			found = slices.ContainsFunc(subcommands, func(sub any) bool { return at(sub, 0) == name })
		}
		if !found {
			absent = append(absent, name)
		}
	}
	return absent, nil
}

// commandStats returns the answer of a server to INFO commandstats, which is empty after a refusal.
func (s server) commandStats(ctx context.Context) (state, error) {
	info, err := s.one(ctx, "INFO", "commandstats")
	return parseState(text(info)), unlessProblem(err)
}

// advise is the look of an import that does not follow. A file does not tell what its server has
// run.
func (j *job) advise(ctx context.Context) error {
	var stats []state
	for _, n := range j.nodes() {
		s, err := briefly(n.options).commandStats(ctx)
		if err != nil {
			return err
		}
		stats = append(stats, s)
	}
	return j.inTarget(0, func(p *pair) error {
		info, err := p.to.one(ctx, "INFO")
		if unlessProblem(err) != nil {
			return err
		}
		j.warnOfClusterMode(parseState(text(info)))
		return new(absentees).look(ctx, p, stats)
	})
}

// warnOfClusterMode warns if programs that know a single Redis will find a Redis Cluster, or the
// reverse.
func (j *job) warnOfClusterMode(target state) {
	isClustered := func(n *node) bool { return n.first["cluster_enabled"] == "1" || n.first.isShard() }
	switch from, to := slices.ContainsFunc(j.nodes(), isClustered), target["cluster_enabled"]; {
	case !from && to == "1":
		j.shown.Say("warning: the target appears as a Redis Cluster, so some libraries that have used a single Redis " +
			"will look for their keys under other names; to prevent that, run: raftcask do CONFIG SET redis-mode sentinel")
	case from && to == "0":
		j.shown.Say("warning: the source is a Redis Cluster, and the target does not appear as one, so its libraries will fail " +
			"or look for their keys under other names; to prevent that, run: raftcask do CONFIG SET redis-mode cluster")
	}
}

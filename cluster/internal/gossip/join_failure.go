package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"unicode"
)

// Cause says why a seed could not be joined. A greater one tells the operator more.
type Cause int

// The causes. Those from OtherCluster on last until the operator acts.
const (
	NoAnswer Cause = iota + 1
	UnknownName
	OtherCluster
	OtherSecret
	SeedLacksSecret
	NodeLacksSecret
	NodeIsInsecure
)

// foreignText begins the refusal of a node of another cluster.
const foreignText = "it belongs to cluster"

// maxDetailBytes limits Failure.Detail, which may come from any program.
const maxDetailBytes = 200

// Failure is why the last attempt to join a seed has failed.
type Failure struct {
	Seed   string
	Cause  Cause
	Detail string // the end of the error's text
}

// Failure returns the failure of the last attempt to join that tells the most. If there was none,
// its Cause is 0.
func (g *Gossip) Failure() Failure {
	failures := g.failures.Load()
	if failures == nil || len(*failures) == 0 {
		return Failure{}
	}
	return slices.MaxFunc(*failures, func(a, b Failure) int { return cmp.Compare(a.Cause, b.Cause) })
}

// Lasts reports whether waiting does not help. Seeds that do not answer yet are normal.
func (f Failure) Lasts() bool { return f.Cause >= OtherCluster }

// Explain returns what has happened, and what to do about it.
func (f Failure) Explain() (text, advice string) {
	const copySecret = `"raftcask secret --data DIR" on the machine of a member prints the right secret`
	switch f.Cause {
	case UnknownName:
		return fmt.Sprintf("the name in %s cannot be resolved (%s)", f.Seed, f.Detail), "Check --join and the name server"
	case OtherCluster:
		return fmt.Sprintf("the node at %s is of another cluster and is left alone (%s)", f.Seed, f.Detail), "Check --join and --data"
	case OtherSecret:
		return fmt.Sprintf("the node at %s has another secret than this node", f.Seed),
			"Check --secret-file and --join. If the cluster has changed its secret, " + copySecret
	case SeedLacksSecret:
		return fmt.Sprintf("the node at %s has no secret, or runs with --insecure, and this node demands a secret", f.Seed),
			"Give all nodes the same --secret-file, and run all or none with --insecure"
	case NodeLacksSecret:
		return fmt.Sprintf("the node at %s demands a secret, and this node has none", f.Seed), "Start this node with the cluster's --secret-file"
	case NodeIsInsecure:
		return fmt.Sprintf("the node at %s demands the secret, which this node does not send with --insecure", f.Seed), "Start this node without --insecure"
	}
	return fmt.Sprintf("no node answers at %s (%s)", f.Seed, f.Detail), "Start that node, or check the firewall, and that --join has the gossip ports"
}

// failureOf judges the results for the addresses of one seed. An address that answers excuses the
// silent ones, but no refusal: it may be this node's own.
func failureOf(seed string, errs []error) (worst Failure, failed bool) {
	for _, err := range errs {
		if err == nil {
			continue
		}
		if cause := causeOf(err); cause > worst.Cause {
			worst = Failure{seed, cause, detailOf(err)}
		}
	}
	return worst, worst.Lasts() || !slices.Contains(errs, nil)
}

// causeOf compares texts, because memberlist has no error values, and turns ours into text.
func causeOf(err error) Cause {
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return UnknownName
	}
	switch has := func(words string) bool { return strings.Contains(err.Error(), words) }; {
	case has("no installed keys could decrypt"):
		return OtherSecret
	case has("remote error: encryption is configured but"):
		return NodeIsInsecure
	case has("encryption is configured but"):
		return SeedLacksSecret
	case has("encryption is not configured"):
		return NodeLacksSecret
	case has(foreignText):
		return OtherCluster
	}
	return NoAnswer
}

// detailOf returns the innermost error, as text that is safe in a terminal.
func detailOf(err error) string {
	text := strings.TrimSpace(err.Error())
	if _, last, found := strings.CutLast(text, ": "); found {
		text = last
	}
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '?'
		}
		return r
	}, text[:min(len(text), maxDetailBytes)])
}

// logFailures tells the operator each cause once, until its seed is no longer missing.
func (g *Gossip) logFailures(failures []Failure) {
	logged := make(map[string]Cause, len(failures))
	for _, f := range failures {
		text, advice := f.Explain()
		logged[f.Seed] = g.logged[f.Seed]
		switch {
		case f.Cause == NoAnswer, f.Cause == logged[f.Seed]:
			g.log.Debug(text)
			continue
		case f.Lasts():
			g.log.Warn(text + ". " + advice)
		default:
			g.log.Info(text + "; still trying")
		}
		logged[f.Seed] = f.Cause
	}
	g.logged = logged
}

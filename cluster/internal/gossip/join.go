package gossip

// This file keeps looking for the seeds, and for the nodes that are missing.

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// join keeps trying to reach the seeds, and all known nodes that are not alive.
func (g *Gossip) join(ctx context.Context, seeds []string) {
	pause := joinMin
	for {
		g.joinEach(ctx, append(g.missing(seeds), g.awaited()...))
		for _, m := range g.book.moved() { // if such a node returns soon, that is no news for memberlist
			g.reportConflict(m)
		}
		switch {
		case *g.clusterID.Load() == "":
			pause = min(2*pause, foundingMax)
		case len(g.book.Alive()) > 0:
			pause = rejoinPause
		default:
			pause = min(2*pause, joinMax)
		}
		if !g.rest(ctx, pause/2+rand.N(pause), seeds) {
			return
		}
	}
}

// rest is wait.For, but ends within seekPause once a node or a seed is missing.
func (g *Gossip) rest(ctx context.Context, pause time.Duration, seeds []string) bool {
	for wait.For(ctx, min(pause, seekPause)) {
		if pause -= seekPause; pause <= 0 || g.missesAny(seeds) {
			return true
		}
	}
	return false
}

// missesAny reports whether a node or a seed may be missing. A removed seed that has just left is
// not in the book, and may still have answered the last attempt.
func (g *Gossip) missesAny(seeds []string) bool {
	if left := g.left.Load(); left != nil && time.Since(*left) < rejoinPause {
		return true
	}
	return len(g.missing(nil)) > 0 || len(g.Silent(seeds)) > 0
}

// tryAll tries the addresses at once, so that the timeouts of silent machines do not add up.
func tryAll[R any](addrs []string, try func(addr string) R) []R {
	results := make([]R, len(addrs))
	var tries sync.WaitGroup
	for i, addr := range addrs {
		tries.Go(func() { results[i] = try(addr) })
	}
	tries.Wait()
	return results
}

// joinEach tries each seed, and notes which ones answer, and why the others do not.
func (g *Gossip) joinEach(ctx context.Context, seeds []string) {
	var answered []string
	var failures []Failure
	for i, errs := range tryAll(seeds, func(seed string) []error { return g.joinAt(ctx, seed) }) {
		if slices.Contains(errs, nil) {
			answered = append(answered, seeds[i])
		}
		if f, failed := failureOf(seeds[i], errs); failed {
			failures = append(failures, f)
		}
	}
	if ctx.Err() == nil {
		g.logFailures(failures)
	}
	g.failures.Store(&failures)
	g.answered.Store(&answered)
}

// joinAt joins the nodes at all addresses of a seed, and returns the result for each address.
func (g *Gossip) joinAt(ctx context.Context, seed string) []error {
	addrs, err := g.lookUp(ctx, seed)
	if err != nil {
		return []error{err}
	}
	return tryAll(addrs, g.exchange)
}

// lookUp returns the addresses of a seed. It resolves the name as every other part of the node
// does: memberlist would ask the first name server before it reads /etc/hosts.
func (g *Gossip) lookUp(ctx context.Context, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil { // a host alone has this node's port
		host = addr
		_, port, _ = net.SplitHostPort(g.addr)
	}
	addrs, err := net.DefaultResolver.LookupHost(ctx, host)
	for i, ip := range addrs {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	return addrs, err
}

// Join connects to the nodes at addrs, and exchanges with them what each side knows of the cluster.
// The hosts must be IP addresses. Join returns an error only if all of them fail.
func (g *Gossip) Join(addrs []string) error {
	errs := tryAll(addrs, g.exchange)
	if slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

func (g *Gossip) exchange(addr string) error {
	_, err := g.list.Join([]string{addr})
	return err
}

// awaited returns the addresses of the members for whose leader this node waits. They may have
// refused the first exchange (NotifyMerge), and this node would not learn of that.
func (g *Gossip) awaited() (addrs []string) {
	if *g.clusterID.Load() != "" {
		return nil
	}
	for _, m := range g.book.Alive() {
		if m.ClusterID != "" {
			addrs = append(addrs, m.GossipAddr)
		}
	}
	return addrs
}

// missing returns the seeds and all nodes that were ever seen, except this node and those that are
// alive.
func (g *Gossip) missing(seeds []string) []string {
	all := slices.Clone(seeds)
	for _, m := range g.book.everSeen() {
		all = append(all, m.GossipAddr)
	}
	return g.absent(all)
}

// absent returns the addresses, except that of this node and those of nodes that are alive. A host
// name is never left out.
func (g *Gossip) absent(all []string) []string {
	there := map[string]bool{g.addr: true}
	for _, m := range g.book.Alive() {
		there[m.GossipAddr] = true
	}
	var out []string
	for _, s := range all {
		if s = strings.TrimSpace(s); s != "" && !there[s] && !slices.Contains(out, s) {
			out = append(out, s)
		}
	}
	return out
}

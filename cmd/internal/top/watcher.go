package top

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
)

// answerTime is how long a report waits for a node. The request goes on until --timeout.
const answerTime = time.Second

// watcher asks all nodes of a cluster. It belongs to one goroutine.
type watcher struct {
	options client.Options   // Addrs are those that the user has given
	cluster cluster.Members  // the last description
	links   map[string]*link // by address
	meters  map[string]meter // by the names of the members

	ctx      context.Context
	cancel   context.CancelFunc
	answers  chan answer
	requests sync.WaitGroup
}

// link is one address, and what is known about the node behind it.
type link struct {
	conn   *client.Conn // nil if there is none, or while a request has it
	asking bool         // a request is in flight
	// err is why the last request failed, or that it is late.
	err          error
	before, last *sample // the last two answers
	// accepted says that the address has taken a connection. The goroutine of a request sets it.
	accepted atomic.Bool
}

func (l *link) answers() bool { return l.err == nil && l.last != nil }

// answer is the result of a request.
type answer struct {
	link   *link
	conn   *client.Conn // nil after an error
	sample *sample
	err    error
}

var (
	errLate         = errors.New("no answer")
	errSpare        = errors.New("the node is asked at another address")
	errOtherCluster = errors.New("its address leads to another cluster")
)

func newWatcher(ctx context.Context, options client.Options, first overview) *watcher {
	options.DialTimeout = options.Timeout
	if options.Dialer == nil {
		options.Dialer = new(net.Dialer).DialContext
	}
	w := &watcher{options: options, cluster: first.Cluster, links: map[string]*link{}, answers: make(chan answer)}
	w.ctx, w.cancel = context.WithCancel(ctx)
	return w
}

func (w *watcher) close() {
	w.cancel()
	w.requests.Wait()
	for _, l := range w.links {
		hangUp(l.conn)
	}
}

func hangUp(conn *client.Conn) {
	if conn != nil {
		_ = conn.Close() // it has only read
	}
}

// reports yields a report at once, which has no rates yet, and then one in each interval.
func (w *watcher) reports(ctx context.Context, interval time.Duration) iter.Seq[*report] {
	return func(yield func(*report) bool) {
		for first := true; ; first = false {
			next := time.Now().Add(interval)
			w.round(ctx)
			if ctx.Err() != nil {
				return
			}
			r := w.report(time.Now())
			r.first = first
			if !yield(r) {
				return
			}
			if first { // a node that has answered late needs a whole interval too
				next = time.Now().Add(interval)
			}
			w.collect(ctx, time.Until(next), func() bool { return false })
		}
	}
}

// round asks each node that owes no answer. It does not wait for one that was late before, so that
// a frozen node delays only one report.
func (w *watcher) round(ctx context.Context) {
	var awaited []*link
	for addr := range w.followMembers() {
		l := w.links[addr]
		if l.asking {
			continue
		}
		w.ask(addr, l)
		if !errors.Is(l.err, errLate) {
			awaited = append(awaited, l)
		}
	}
	w.collect(ctx, answerTime, func() bool {
		awaited = slices.DeleteFunc(awaited, func(l *link) bool { return !l.asking })
		return len(awaited) == 0
	})
	for _, l := range awaited {
		if l.asking {
			l.err = errLate
		}
	}
	w.chooseDescription()
}

// followMembers returns the addresses to ask, and makes the links fit them. These are the addresses
// of the members, and those of the user, which may be the only way in. A node that answers at its
// own address is not asked at another one.
func (w *watcher) followMembers() (wanted map[string]bool) {
	wanted = map[string]bool{}
	direct := map[string]bool{}
	for _, m := range w.cluster.Members {
		if m.RespAddr == "" {
			continue
		}
		wanted[m.RespAddr] = true
		if l := w.links[m.RespAddr]; l != nil && l.answers() {
			direct[l.last.Node] = true
		}
	}
	for _, addr := range w.options.Addrs {
		if l := w.links[addr]; l == nil || l.last == nil || !direct[l.last.Node] {
			wanted[addr] = true
		}
	}
	for addr := range wanted {
		if w.links[addr] == nil {
			w.links[addr] = &link{}
		}
	}
	for addr, l := range w.links {
		if wanted[addr] || l.asking {
			continue
		}
		hangUp(l.conn)
		l.conn, l.err = nil, errSpare
		if !slices.Contains(w.options.Addrs, addr) {
			delete(w.links, addr)
		}
	}
	return wanted
}

// ask begins a request, whose answer collect takes.
func (w *watcher) ask(addr string, l *link) {
	a, options := answer{link: l, conn: l.conn}, w.options
	options.Addrs = []string{addr}
	options.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := w.options.Dialer(ctx, network, addr)
		if err == nil {
			l.accepted.Store(true)
		}
		return conn, err
	}
	began := time.Now()
	l.conn, l.asking = nil, true
	w.requests.Go(func() {
		ctx, cancel := context.WithTimeout(w.ctx, options.Timeout)
		defer cancel()
		a.fetch(ctx, options)
		if a.err != nil && time.Since(began) >= answerTime {
			a.err = errLate
		}
		select {
		case w.answers <- a:
		case <-w.ctx.Done():
			hangUp(a.conn)
		}
	})
}

// fetch takes a sample. If an old connection fails, it tries a new one, because the node may only
// have closed an idle connection.
func (a *answer) fetch(ctx context.Context, options client.Options) {
	isNew := a.conn == nil
	if isNew {
		a.conn, a.err = client.Dial(ctx, options)
		if a.err != nil {
			return
		}
	}
	a.sample, a.err = takeSample(ctx, a.conn)
	if a.err == nil {
		return
	}
	hangUp(a.conn)
	a.conn = nil
	if !isNew && ctx.Err() == nil {
		a.fetch(ctx, options)
	}
}

// collect takes answers for some time, or until the function done returns true.
func (w *watcher) collect(ctx context.Context, limit time.Duration, done func() bool) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for !done() {
		select {
		case a := <-w.answers:
			w.take(a)
		case <-timer.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (w *watcher) take(a answer) {
	l := a.link
	l.conn, l.asking, l.err = a.conn, false, a.err
	if a.err != nil {
		return
	}
	if ours, theirs := w.cluster.ClusterID, a.sample.Cluster.ClusterID; ours != "" && theirs != "" && ours != theirs {
		l.err = errOtherCluster
		return
	}
	l.before, l.last = l.last, a.sample
}

// answering returns the links whose nodes answer, by the names of the nodes. Of two links to one
// node, it takes the one that followMembers keeps.
func (w *watcher) answering() map[string]*link {
	byName := map[string]*link{}
	for _, addr := range slices.Sorted(maps.Keys(w.links)) {
		if l := w.links[addr]; l.answers() && (byName[l.last.Node] == nil || !slices.Contains(w.options.Addrs, addr)) {
			byName[l.last.Node] = l
		}
	}
	return byName
}

// chooseDescription takes the cluster's description from the node that knows best. A node that is
// cut off, or was removed, says that all others are down.
func (w *watcher) chooseDescription() {
	var samples []*sample
	for _, l := range w.answering() {
		if len(l.last.Cluster.Members) > 0 && (l.last.Cluster.ClusterID != "" || w.cluster.ClusterID == "") {
			samples = append(samples, l.last)
		}
	}
	if len(samples) == 0 {
		return
	}
	w.cluster = slices.MaxFunc(samples, func(a, b *sample) int {
		return cmp.Or(
			compareBool(a.Cluster.Writes, b.Cluster.Writes), cmp.Compare(a.term, b.term),
			compareBool(a.role == cluster.RoleLeader, b.role == cluster.RoleLeader), cmp.Compare(b.Node, a.Node))
	}).Cluster
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

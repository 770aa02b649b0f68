package ledger

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

func (c *call) String() string {
	text := fmt.Sprintf("%T{%v} at node %d, from %s to %s,", c.request, c.request, c.node, c.began.Format(clock), c.ended.Format(clock))
	if c.err != nil {
		return fmt.Sprintf("%s got %q", text, c.err)
	}
	return fmt.Sprintf("%s got {%v}", text, c.response)
}

const clock = "04:05.000"

// revision returns that of the answer, or 0.
func (c *call) revision() int64 {
	if r, ok := c.response.(interface{ GetHeader() *pb.ResponseHeader }); ok {
		return r.GetHeader().GetRevision()
	}
	return 0
}

// serializable reports whether the node may answer from its own data.
func (c *call) serializable() bool {
	switch r := c.request.(type) {
	case *pb.RangeRequest:
		return r.Serializable
	case *pb.TxnRequest:
		ops := slices.Concat(r.Success, r.Failure)
		return len(ops) > 0 && !slices.ContainsFunc(ops, func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() })
	}
	return false
}

// provesCompacted returns a revision before which the outcome shows the history to be gone, or 0.
func (c *call) provesCompacted() int64 {
	if r, ok := c.request.(*pb.CompactionRequest); ok && c.err == nil {
		return r.Revision
	}
	if r, ok := c.request.(*pb.RangeRequest); ok && errors.Is(c.err, rpctypes.ErrGRPCCompacted) {
		return r.Revision + 1
	}
	return 0
}

// refused reports whether the error is about the request, and not about the cluster or the network.
func (c *call) refused() bool {
	return slices.Contains([]codes.Code{
		codes.InvalidArgument, codes.NotFound, codes.OutOfRange, codes.FailedPrecondition, codes.PermissionDenied, codes.Unimplemented,
	}, status.Code(c.err))
}

// open reports whether the call may have taken effect although it has no answer.
func (c *call) open() bool {
	notApplied := errors.Is(c.err, rpctypes.ErrGRPCNoLeader) || strings.Contains(status.Convert(c.err).Message(), "not applied")
	return c.response == nil && !c.refused() && !notApplied
}

// audit is one check of all calls.
type audit struct {
	*Ledger
	*Verdict
	leases map[int64]*lease
	// most has the lowest revision of a linearizable answer to each call or a later one.
	most    []int64
	authors map[int64]*call // by revision
}

func (l *Ledger) checkAnswers(v *Verdict) {
	a := &audit{Ledger: l, Verdict: v, leases: l.gatherLeases(), most: make([]int64, len(l.calls)+1), authors: map[int64]*call{}}
	a.most[len(l.calls)] = unlimited
	for i, c := range slices.Backward(l.calls) {
		if a.most[i] = a.most[i+1]; c.response != nil && !c.serializable() {
			a.most[i] = min(a.most[i], c.revision())
		}
	}
	for _, c := range l.calls {
		switch {
		case c.response == nil && !c.refused(), c.revision() > l.through:
		case c.response != nil && c.revision() < c.least:
			a.object("%v after an answer with revision %d", c, c.least)
		case Request(c.request) == nil:
			a.checkOther(c)
		case c.response == nil:
			a.checkRefusal(c)
		default:
			a.checkResponse(c)
		}
	}
	a.checkAuthors()
}

// wrote reports whether a response says that its request has changed any key.
func wrote(r *pb.ResponseOp) bool {
	return r.GetResponsePut() != nil || r.GetResponseDeleteRange().GetDeleted() > 0 || slices.ContainsFunc(r.GetResponseTxn().GetResponses(), wrote)
}

func (a *audit) checkResponse(c *call) {
	base, writes := c.revision(), wrote(Response(c.response))
	if writes {
		if other := a.authors[base]; other != nil || base == c.least {
			a.object("%v, but that revision was taken: %v", c, other)
		}
		a.authors[base] = c
		base--
	}
	e := a.evaluate(Request(c.request), base)
	events, known := a.eventsAt(c.revision())
	if e.blind || writes && !known {
		a.Excused++
		return
	}
	switch a.Checked++; {
	case len(e.refusals) > 0:
		a.object("%v instead of %q", c, e.refusals[0])
	case !proto.Equal(withoutHeader(e.response), withoutHeader(Response(c.response))):
		a.object("%v instead of {%v}", c, e.response)
	case writes && !a.sameChanges(events, e.events):
		a.object("%v, but the events of that revision are %v", c, events)
	case len(e.past) > 0 && slices.Min(e.past) < c.compacted:
		a.object("%v after a compaction at revision %d", c, c.compacted)
	case slices.ContainsFunc(e.leases, func(id int64) bool { return a.leases[id].endedBefore(c) }):
		a.object("%v after the end of its lease", c)
	}
}

func withoutHeader(r *pb.ResponseOp) proto.Message {
	outer := proto.CloneOf(r).ProtoReflect()
	inner := outer.Get(outer.WhichOneof(outer.Descriptor().Oneofs().Get(0))).Message()
	inner.Clear(inner.Descriptor().Fields().ByName("header"))
	return inner.Interface()
}

// checkRefusal looks for a revision during the call at which the error is right.
func (a *audit) checkRefusal(c *call) {
	compacted, noLease := errors.Is(c.err, rpctypes.ErrGRPCCompacted), errors.Is(c.err, rpctypes.ErrGRPCLeaseNotFound)
	for base := c.least; base <= a.most[c.later]; base++ {
		switch e := a.evaluate(Request(c.request), base); {
		case base > a.through:
			return
		case slices.ContainsFunc(e.refusals, func(err error) bool { return errors.Is(c.err, err) }),
			noLease && slices.ContainsFunc(e.leases, func(id int64) bool { return a.mayLack(id, c) }),
			compacted && len(e.past) > 0 && slices.Min(e.past) < c.compactable && c.compactable != unlimited:
			a.Checked++
			return
		case e.blind, compacted && len(e.past) > 0 && c.compactable == unlimited:
			a.Excused++
			return
		}
	}
	a.object("%v, which is right at no revision from %d to %d", c, c.least, a.most[c.later])
}

// checkOther checks a call that is about a compaction or a lease.
func (a *audit) checkOther(c *call) {
	r, compacts := c.request.(*pb.CompactionRequest)
	if !compacts {
		a.checkLease(c)
		return
	}
	others := c.compactable == unlimited || slices.ContainsFunc(a.calls[:c.later], func(other *call) bool {
		o, ok := other.request.(*pb.CompactionRequest)
		return ok && other != c && o.Revision >= r.Revision
	})
	switch a.Checked++; {
	case c.err == nil && r.Revision > c.compacted && r.Revision <= c.revision():
	case errors.Is(c.err, rpctypes.ErrGRPCCompacted) && others:
	case errors.Is(c.err, rpctypes.ErrGRPCFutureRev) && r.Revision > c.least:
	default:
		a.object("%v at revision %d, after a compaction at %d", c, c.least, c.compacted)
	}
}

// checkAuthors finds a cause for each revision that no answer claims. Several open calls may fit
// one revision, and one call several revisions, so this is a bipartite matching.
func (a *audit) checkAuthors() {
	open := slices.DeleteFunc(slices.Clone(a.calls), func(c *call) bool { return !c.open() || Request(c.request) == nil })
	fitting, taken := map[int64][]*call{}, map[*call]int64{}
	var assign func(revision int64, tried map[*call]bool) bool
	assign = func(revision int64, tried map[*call]bool) bool {
		return slices.ContainsFunc(fitting[revision], func(c *call) bool {
			if tried[c] {
				return false
			}
			if tried[c] = true; taken[c] != 0 && !assign(taken[c], tried) {
				return false
			}
			taken[c] = revision
			return true
		})
	}
	for _, s := range a.steps {
		if s.events == nil || a.authors[s.revision] != nil {
			continue
		}
		if a.Checked++; a.endsLease(s) {
			continue
		}
		fitting[s.revision] = slices.DeleteFunc(slices.Clone(open), func(c *call) bool { return !a.fits(c, s) })
		if !assign(s.revision, map[*call]bool{}) {
			a.object("neither a call nor the end of a lease explains the events %v, seen at %s", s.events, s.seen.Format(clock))
		}
	}
}

// fits reports whether an open call can have made a step. After "request timed out", it cannot
// follow a call that began later.
func (a *audit) fits(c *call, s step) bool {
	if s.revision <= c.least || errors.Is(c.err, rpctypes.ErrGRPCTimeout) && s.revision > a.most[c.later] {
		return false
	}
	e := a.evaluate(Request(c.request), s.revision-1)
	return len(e.refusals) == 0 && a.sameChanges(e.events, s.events)
}

// before reports whether a is a time, and comes before b.
func before(a, b time.Time) bool { return !a.IsZero() && a.Before(b) }

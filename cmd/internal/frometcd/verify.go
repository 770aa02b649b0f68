package frometcd

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Verify compares the source of Import with what the node at addr answers. With exact, keys that
// only the cluster has are problems too.
func Verify(cmd *cobra.Command, flags *Flags, url string, to *cli.Connection, addr string, exact bool) error {
	sum := Summary{did: "identical through " + addr + ":", Addr: addr}
	return run(cmd, flags, url, to, sum, func(j *job, ctx context.Context) error { return j.verifyAll(ctx, exact) })
}

func (j *job) verifyAll(ctx context.Context, exact bool) error {
	err := pair(ctx, j.included(j.source.all()), j.included(j.stored()), func(want, got *mvcc.KeyValue) (err error) {
		what, gone := difference(want, got), false
		switch {
		case what == "":
			j.done.Add(1)
			return nil
		case want == nil && !exact:
			return nil
		case want == nil:
			gone, err = j.expiredInSource(ctx, got)
		case got == nil:
			gone, err = j.hasEnded(ctx, want.Lease)
		}
		if gone {
			j.sum.Gone++
		} else if err == nil {
			j.problem("%s", what)
		}
		return err
	})
	if err != nil {
		return err
	}
	return j.verifyLeases(ctx)
}

// pair passes each key of two sides to visit, with nil for a side that lacks it.
func pair(ctx context.Context, source, target *cursor, visit func(want, got *mvcc.KeyValue) error) error {
	want, sourceErr := source.next(ctx)
	got, targetErr := target.next(ctx)
	for (want != nil || got != nil) && sourceErr == nil && targetErr == nil {
		a, b := want, got
		if a != nil && b != nil {
			if order := bytes.Compare(a.Key, b.Key); order < 0 {
				b = nil
			} else if order > 0 {
				a = nil
			}
		}
		if err := visit(a, b); err != nil {
			return err
		}
		if a != nil {
			want, sourceErr = source.next(ctx)
		}
		if b != nil {
			got, targetErr = target.next(ctx)
		}
	}
	return errors.Join(sourceErr, targetErr)
}

// difference describes how the two sides of a key differ, or returns "".
func difference(want, got *mvcc.KeyValue) string {
	switch {
	case got == nil:
		return fmt.Sprintf("missing: %.200q", want.Key)
	case want == nil:
		return fmt.Sprintf("only in the cluster: %.200q", got.Key)
	case !bytes.Equal(want.Value, got.Value):
		return fmt.Sprintf("different: %.200q has another value", want.Key)
	case want.Create != got.Create || want.Mod != got.Mod || want.Version != got.Version || want.Lease != got.Lease:
		return fmt.Sprintf("different: %.200q has other revisions, another version or another lease", want.Key)
	}
	return ""
}

// hasEnded reports whether the source no longer has a lease. It asks again about one that was
// alive.
func (j *job) hasEnded(ctx context.Context, id int64) (bool, error) {
	if alive, met := j.leases[id]; id == 0 || met && !alive {
		return !alive, nil
	}
	lease, err := j.source.lease(ctx, id)
	if err != nil {
		return false, err
	}
	j.leases[id] = lease != nil
	return lease == nil, nil
}

// expiredInSource reports whether a key of the cluster is a true copy of one whose lease has ended
// in the source. If the source has compacted the key's revision, the lease alone decides.
func (j *job) expiredInSource(ctx context.Context, got *mvcc.KeyValue) (bool, error) {
	s, runs := j.source.(*running)
	if !runs || got.Mod > s.revision {
		return false, nil
	}
	if ended, err := j.hasEnded(ctx, got.Lease); !ended {
		return false, err
	}
	then, err := s.get(ctx, got.Key, got.Mod)
	if errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return true, nil
	}
	return len(then.Kvs) == 1 && difference(new(keyValue(then.Kvs[0])), got) == "", err
}

// verifyLeases asks the cluster first, because a lease ends there after it has ended in the source.
func (j *job) verifyLeases(ctx context.Context) error {
	ids, err := j.source.leases(ctx)
	if err != nil {
		return err
	}
	granted := make([]struct{ want, got int64 }, len(ids))
	err = eachLease(ids, func(i int, id int64) error {
		ours, err := j.ask(ctx, &mvcc.Request{Verb: mvcc.TimeToLive, Lease: id})
		if err != nil {
			return err
		}
		theirs, err := j.source.lease(ctx, id)
		granted[i].want, granted[i].got = theirs.GetGrantedTTL(), ours.GrantedTTL
		return err
	})
	if err != nil {
		return err
	}
	for i, ttl := range granted {
		switch {
		case ttl.want == 0: // it has just ended
		case ttl.got == 0:
			j.problem("missing: lease %x", ids[i])
		case ttl.got != max(ttl.want, mvcc.MinTTL):
			j.problem("different: lease %x was granted for %d seconds, not %d", ids[i], ttl.got, ttl.want)
		default:
			j.sum.Leases++
		}
	}
	return nil
}

// stored reads the cluster's keys at one revision.
func (j *job) stored() *cursor {
	return j.pages(&mvcc.Request{Span: mvcc.All(), Query: mvcc.Query{PageBytes: 2 * batchBytes}})
}

// pages repeats a request for keys until it has had all of them.
func (j *job) pages(r *mvcc.Request) *cursor {
	return &cursor{from: r.Key, read: func(ctx context.Context, from []byte) ([]mvcc.KeyValue, []byte, error) {
		r.Key = from
		page, err := j.ask(ctx, r)
		if err != nil {
			return nil, nil, fmt.Errorf("read the cluster's keys: %w", err)
		}
		if r.Revision == 0 {
			r.Revision = page.Revision
		}
		return page.KVs, page.Next, nil
	}}
}

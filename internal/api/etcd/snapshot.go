package etcd

import (
	"bufio"
	"errors"
	"io"
	"maps"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/api/etcd/snapshot"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	// blobBytes is the size of a message of a snapshot, as in etcd.
	blobBytes = 32 << 10
	// leaseBytes is what a lease takes while a snapshot is written.
	leaseBytes = 48
	// endedTTL is given to a lease that has ended between the revision of a snapshot and its listing.
	endedTTL = 2
)

// mayBackUp refuses a user who lacks the right to take backups. etcd's role root has it for etcd's
// keys.
func (c *call) mayBackUp() error {
	if err := c.logIn(); err != nil {
		return err
	}
	auth, user := c.session.client.Etcd(), c.session.client.User()
	if auth.Bans(user) || !auth.IsRoot(user) && !c.mayAdminister("BACKUP") {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return nil
}

// snapshot sends the present keys and leases as a file of etcd. That file begins with its size, so
// the keys are read twice, and nothing is kept in between.
func (c *call) snapshot() error {
	if err := c.receiveOnly(&pb.SnapshotRequest{}); err != nil {
		return err
	}
	if err := c.mayBackUp(); err != nil {
		return err
	}
	if !c.freshen() && !c.survives() {
		return rpctypes.ErrGRPCNoLeader
	}
	c.session.client.Audit("Snapshot")
	for {
		state, _ := c.server.cfg.History.State()
		c.pin(state.Revision)
		leases, err := c.leasesForSnapshot()
		if err != nil {
			return err
		}
		size, err := c.writeSnapshot(nil, 0, state.Revision, leases)
		if errors.Is(err, rpctypes.ErrGRPCCompacted) { // the hold has come too late
			continue
		} else if err != nil {
			return err
		}
		out := bufio.NewWriterSize(&blobs{c, size}, blobBytes)
		if _, err := c.writeSnapshot(out, size, state.Revision, leases); err != nil {
			return err
		}
		return out.Flush()
	}
}

// leasesForSnapshot returns the seconds of each lease.
func (c *call) leasesForSnapshot() (map[int64]int64, error) {
	granted, err := c.server.cfg.History.Leases()
	if err != nil {
		return nil, snapshotError(err)
	}
	leases := make(map[int64]int64, len(granted))
	for _, l := range granted {
		leases[l.ID] = l.TTL
	}
	c.release()
	return leases, c.hold(len(leases) * leaseBytes)
}

// writeSnapshot returns the size of the file. Without a writer, it only finds that size. It adds
// the leases that only keys name.
func (c *call) writeSnapshot(to io.Writer, size, revision int64, leases map[int64]int64) (int64, error) {
	w := snapshot.NewWriter(to, size)
	for at := (mvcc.Place{}); ; {
		c.pin(revision)
		list, next, err := c.server.cfg.History.Versions(revision, at)
		if errors.Is(err, mvcc.ErrBusy) {
			if err := c.pause(retryPause); err != nil {
				return 0, err
			}
			continue
		}
		switch {
		case err != nil:
			return 0, snapshotError(err)
		case c.ctx.Err() != nil:
			return 0, c.whyEnded()
		}
		if err := c.mayBackUp(); err != nil { // the right may have gone before these versions were written
			return 0, err
		}
		for i := range list {
			v := &list[i]
			if v.Lease != 0 && leases[v.Lease] == 0 {
				leases[v.Lease] = endedTTL
			}
			if v.Version == 0 {
				v.Mod = 0 // as etcd stores a deletion
			}
			if err := w.Add(v.Place, v.Version == 0, appendKeyValue(make([]byte, 0, keyValueSize(&v.KeyValue)), &v.KeyValue)); err != nil {
				return 0, err
			}
		}
		if at = next; at == (mvcc.Place{}) {
			size, err := w.Finish(revision, maps.All(leases))
			return size, snapshotError(err)
		}
	}
}

func snapshotError(err error) error {
	if refusal, ok := errors.AsType[mvcc.Error](err); ok {
		return refusalOf(refusal)
	}
	if _, ok := status.FromError(err); ok {
		return err
	}
	return status.Errorf(codes.Unavailable, "raftcask: write the snapshot: %v", err)
}

// blobs sends the bytes of a snapshot.
type blobs struct {
	call *call
	left int64 // without the checksum
}

func (b *blobs) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		blob := p[n:min(n+blobBytes, len(p))]
		n, b.left = n+len(blob), max(b.left-int64(len(blob)), 0)
		err = b.call.wire.send(&pb.SnapshotResponse{RemainingBytes: uint64(b.left), Blob: blob, Version: Version})
	}
	return n, err
}

package server

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestSurvivorAnswersWhatEtcdAnswersWithoutALeader(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		conn := h.etcd(roles[1])
		kv, leases := pb.NewKVClient(conn), pb.NewLeaseClient(conn)
		_, err := leases.LeaseGrant(h.ctx, &pb.LeaseGrantRequest{ID: 7, TTL: 600})
		h.must(err)
		var last *pb.PutResponse
		for range 20 {
			last, err = kv.Put(h.ctx, &pb.PutRequest{Key: []byte("key")})
			h.must(err)
		}
		h.kill(roles[0], roles[2])
		time.Sleep(5 * time.Second)

		ctx, cancel := context.WithTimeout(h.ctx, time.Second)
		defer cancel()
		read, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte("key"), Serializable: true})
		if err != nil || read.Kvs[0].ModRevision != last.Header.Revision {
			h.t.Errorf("a serializable read after revision %d: %v, %v", last.Header.Revision, read, err)
		}
		if list, err := leases.LeaseLeases(ctx, &pb.LeaseLeasesRequest{}); len(list.GetLeases()) != 1 {
			h.t.Errorf("the leases: %v, %v", list, err)
		}
		blobs, err := pb.NewMaintenanceClient(conn).Snapshot(ctx, &pb.SnapshotRequest{})
		for err == nil {
			_, err = blobs.Recv()
		}
		if !errors.Is(err, io.EOF) {
			h.t.Errorf("a snapshot: %v", err)
		}
	})
}

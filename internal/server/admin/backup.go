package admin

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/server/admin/backups"
)

func (s *Commands) backup(ctx context.Context, _ [][]byte) (any, error) {
	checkpoint, err := s.Backups.Begin(ctx, dispatch.Gone(ctx))
	if errors.Is(err, backups.ErrNoLeader) {
		return nil, replyError{command.Err("CLUSTERDOWN " + err.Error())}
	}
	var skip snapshotinfo.TermStart
	for _, saved := range s.Node.Group().Store().Checkpoints() {
		info, _ := snapshotinfo.Parse(saved.Info) // the node could not have started with a wrong one
		skip = info.LastSkip()
	}
	return map[string]any{
		"skipped_from": skip.SkippedFrom, "skipped_to": skip.Index,
		"node": datadir.NameOf(s.Node.ID()), "cluster_id": s.Node.ClusterID(), "checkpoint": checkpoint,
		"with_index": true, // without it, release 0.12 does not send WITHINDEX
	}, err
}

// backupRead gets the arguments after the subcommand's name. Its reply is not JSON.
func (s *Commands) backupRead(ctx context.Context, args [][]byte) command.Reply {
	var n [3]int64
	withIndex := len(args) > len(n)
	if withIndex && (len(args) > len(n)+1 || !strings.EqualFold(string(args[len(n)]), "WITHINDEX")) {
		return command.WrongArgs("raftcask|backup-read")
	}
	for i, most := range [...]int64{math.MaxUint32, math.MaxInt64, backups.MaxReadBytes} {
		var ok bool
		if n[i], ok = command.ParseInt(args[i]); !ok || n[i] < 0 || n[i] > most {
			return command.Err(fmt.Sprintf("ERR the %s must be a number from 0 to %d", [...]string{"segment", "offset", "length"}[i], most))
		}
	}
	data, err := s.Backups.Read(dispatch.Gone(ctx), uint32(n[0]), n[1], int(n[2]))
	if err != nil {
		return refusal(err)
	}
	if withIndex {
		index, _ := s.Backups.Store.Applied()
		return command.Array(command.Bulk(data), command.Int(int64(index)))
	}
	return command.Bulk(data)
}

func (s *Commands) backupDone(ctx context.Context, _ [][]byte) (any, error) {
	conn := dispatch.Gone(ctx)
	if !s.Backups.Holds(conn) && (s.following.CompareAndSwap(conn, false, true) || s.following.CompareAndSwap(conn, true, true)) {
		return struct{}{}, nil // the log that this connection follows has a whole copy to begin from
	}
	if err := s.Backups.Done(conn); err != nil {
		return nil, err
	}
	return struct{}{}, s.LastBackup.Record(ctx)
}

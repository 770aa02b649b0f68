package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// maxLogBytes is the size at which a reply of BACKUP-LOG gets no further entry.
const maxLogBytes = 4 << 20

// backupFollow allows BACKUP-LOG on a connection, so the audit log has one line for all its reads.
func (s *Commands) backupFollow(ctx context.Context, _ [][]byte) (any, error) {
	group := s.Node.Group()
	if err := group.Feed().Freshen(ctx); err != nil {
		return nil, replyError{command.NotApplied(err.Error())}
	}
	conn := dispatch.Gone(ctx)
	if _, known := s.following.LoadOrStore(conn, false); !known {
		go func() { // ends with the connection
			<-conn
			s.following.Delete(conn)
		}()
	}
	index := group.AppliedIndex() // before the time, so that no entry up to it is later
	return map[string]any{
		"node": datadir.NameOf(s.Node.ID()), "cluster_id": s.Node.ClusterID(), "index": index, "time_ms": group.Now().UnixMilli(), "addrs": s.View.RespAddrs(),
	}, nil
}

// backupLog returns the entries after one that the client has. The arguments are the index and the
// term of that entry; term 0 means unknown. The reply has the form of package entrylog.
func (s *Commands) backupLog(ctx context.Context, args [][]byte) command.Reply {
	after, isIndex := feed.ParseCursor(args[0])
	term, isTerm := feed.ParseCursor(args[1])
	if !isIndex || !isTerm {
		return command.Err("ERR the index and the term must be whole numbers")
	}
	restorable, ok := s.following.Load(dispatch.Gone(ctx))
	if !ok {
		return command.Err("ERR no backup follows the log on this connection: begin with RAFTCASK BACKUP-FOLLOW")
	}
	asked := time.Now()
	records, oldest, err := s.readLog(ctx, after, term)
	old, tooOld := errors.AsType[*feed.TooOldError](err)
	switch {
	case tooOld:
		return command.Err("TOOOLD " + feed.Cursor(old.Oldest) + " is the oldest cursor that this node's log has")
	case errors.Is(err, errOtherLog):
		return command.Err(fmt.Sprintf("ERR %v %d of term %d, which the backup has: it was rolled back to an older state", err, after, term))
	case err != nil:
		return command.NotApplied(err.Error())
	}
	switch {
	case restorable != true:
	case len(records) == 0:
		s.Backups.Stored(asked)
	case oldest != 0:
		s.Backups.Stored(asked.Add(-max(s.Node.Group().Now().Sub(time.UnixMilli(oldest)), 0)))
	}
	return command.Bulk(records)
}

var errOtherLog = errors.New("the cluster has no entry")

// readLog also returns the time of the first record that has one, in Unix ms, or 0.
func (s *Commands) readLog(ctx context.Context, after, term uint64) (records []byte, oldest int64, err error) {
	group := s.Node.Group()
	f := group.Feed()
	switch applied := f.Applied(); {
	case after > applied:
		err = f.Freshen(ctx)
	case after == applied:
		err = f.Current(ctx)
	}
	if err != nil {
		return nil, 0, err
	}
	end, correction := f.Applied(), group.ClockCorrection().Milliseconds()
	if after > end {
		return nil, 0, errOtherLog
	}
	if e, err := f.Entry(after); err == nil && term != 0 && e.Term != term {
		return nil, 0, errOtherLog
	}
	for ; after < end && len(records) < maxLogBytes; after++ {
		e, err := f.Entry(after + 1)
		if err != nil {
			if len(records) > 0 {
				break // the next call meets the error again
			}
			return nil, 0, err
		}
		r := entrylog.Record{Index: e.Index, Term: e.Term, Data: e.Data}
		if e.Time != 0 {
			r.Time = e.Time + correction
		}
		records, oldest = entrylog.Append(records, r), cmp.Or(oldest, r.Time)
	}
	return records, oldest, nil
}

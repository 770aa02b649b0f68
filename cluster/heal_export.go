package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A node without a vote exports its log to the voters that fetch it (heal_fetch.go). An export is a
// batch of entries as JSON, or a snapshot if the log no longer has them or is mostly dead. Both can
// exceed a message, so they go in pieces.

const (
	pieceBytes = mib
	// exportEntries limits a batch of small entries. The voter syncs once for each batch.
	exportEntries = 4096
	// exportIdleTime is how long an export that nobody reads may keep its files.
	exportIdleTime = 2 * pieceTimeout
	// pieceTime ends a piece that is not full. A merged snapshot comes slowly where little of a slow
	// disk is alive.
	pieceTime = time.Second
)

// pieceArgs asks for a piece of an export.
type pieceArgs struct {
	End    datadir.Mark `json:"end"`    // of the log that the survey has chosen
	From   uint64       `json:"from"`   // the first entry that is wanted
	Offset int64        `json:"offset"` // in the export; 0 begins a new one
}

// logPiece is the answer to pieceArgs.
type logPiece struct {
	Snapshot *raft.SnapshotMeta `json:"snapshot,omitempty"` // nil for entries
	Data     []byte             `json:"data"`
	Last     bool               `json:"last,omitempty"`
}

// logExports has at most one open export for each voter. The zero value has none.
type logExports struct {
	mu   wait.Mutex // held while the disk is read, so that no export is closed meanwhile
	open map[string]*logExport
}

type logExport struct {
	io.ReadCloser
	snapshot *outgoingSnapshot // nil for entries
	next     pieceArgs
	used     time.Time
}

// read returns the next piece for a voter.
func (x *logExports) read(ctx context.Context, n *Node, voter string, args pieceArgs) (*logPiece, error) {
	g := n.group
	if voters, _ := votersOf(g.servers(), ""); !slices.Contains(voters, voter) {
		return nil, errors.New("only a voter gets the log")
	}
	var begun *logExport
	if args.Offset == 0 { // without the lock: a snapshot can take long to prepare
		ctx, cancel := context.WithTimeout(ctx, pieceTimeout) // what it has proved by then stays proved
		defer cancel()
		go every(ctx, pieceTime, func() {
			if n.closed.Load() { // Close waits for this answer
				cancel()
			}
		})
		var err error
		if begun, err = g.exportLog(ctx, voter, args); err != nil {
			return nil, err
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if begun != nil {
		x.closeLocked(voter, errors.New("the node has begun again"))
		if x.open == nil {
			x.open = map[string]*logExport{}
		}
		x.open[voter] = begun
	}
	export := x.open[voter]
	if export == nil || export.next != args {
		return nil, errors.New("the copy was interrupted")
	}
	piece, err := export.readPiece()
	if piece.Last || err != nil {
		x.closeLocked(voter, err)
	}
	return piece, err
}

func (e *logExport) readPiece() (*logPiece, error) {
	piece := &logPiece{Data: make([]byte, 0, pieceBytes)}
	if e.snapshot != nil {
		piece.Snapshot = e.snapshot.meta
	}
	var err error
	for began := time.Now(); err == nil && len(piece.Data) < pieceBytes && time.Since(began) < pieceTime; {
		var n int
		n, err = e.Read(piece.Data[len(piece.Data):pieceBytes])
		piece.Data = piece.Data[:len(piece.Data)+n]
	}
	e.next.Offset += int64(len(piece.Data))
	e.used = time.Now()
	if piece.Last = errors.Is(err, io.EOF); piece.Last {
		err = nil
	}
	return piece, err
}

// closeIdle ends the exports that nobody has read for so long.
func (x *logExports) closeIdle(idle time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for voter, export := range x.open {
		if time.Since(export.used) >= idle {
			x.closeLocked(voter, errors.New("the node no longer asks for it"))
		}
	}
}

// closeLocked ends an export. failure is nil if all of it was read.
func (x *logExports) closeLocked(voter string, failure error) {
	if export := x.open[voter]; export != nil {
		if export.snapshot != nil {
			export.snapshot.ended(failure)
		}
		_ = export.Close() // it was only read
		delete(x.open, voter)
	}
}

func (g *Group) exportLog(ctx context.Context, voter string, args pieceArgs) (*logExport, error) {
	if !g.logs.Holds(args.End.Index, args.End.Term) {
		return nil, fmt.Errorf("its log no longer has %s", args.End)
	}
	if first := g.store.FirstIndex(); first == 0 || args.From < first || (args.From == 1 && g.snapshotBeatsLog()) {
		return g.exportSnapshot(ctx, voter, args)
	}
	var entries []*raft.Log
	last, size := min(args.End.Index, args.From+exportEntries-1), 0
	for index := args.From; index <= last && size < pieceBytes; index++ {
		entry := new(raft.Log)
		if err := g.logs.GetLog(index, entry); err != nil {
			return nil, fmt.Errorf("read entry %d: %w", index, err)
		}
		entries = append(entries, entry)
		size += len(entry.Data)
	}
	data, err := json.Marshal(entries)
	return &logExport{ReadCloser: io.NopCloser(bytes.NewReader(data)), next: args}, err
}

func (g *Group) exportSnapshot(ctx context.Context, voter string, args pieceArgs) (*logExport, error) {
	snapshots := fsm.NewSnapshotStore(g.logs.LogStore)
	saved, err := snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(saved) == 0 || saved[0].Index < args.From {
		return nil, fmt.Errorf("neither its log nor its snapshot has entry %d", args.From)
	}
	_, stream, err := snapshots.Open(saved[0].ID)
	if err != nil {
		return nil, err
	}
	out, err := g.prepareSnapshot(ctx, voter, "the cluster has no leader, and the node needs the newest data", stream)
	if err == nil && out.meta.Index > args.End.Index {
		err = fmt.Errorf("its log has grown beyond %s", args.End)
		out.ended(err)
	}
	if err != nil {
		return nil, errors.Join(err, stream.Close())
	}
	return &logExport{ReadCloser: stream, snapshot: out, next: args}, nil
}

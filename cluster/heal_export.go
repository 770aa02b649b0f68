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
	// prepareWait is how long a request waits for a new export. After that, the voter asks again.
	prepareWait = 5 * time.Second
)

// pieceArgs asks for a piece of an export.
type pieceArgs struct {
	End    datadir.Watermark `json:"end"`    // of the log that the survey has chosen
	From   uint64            `json:"from"`   // the first entry that is wanted
	Offset int64             `json:"offset"` // in the export; 0 begins a new one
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
	next pieceArgs

	// A goroutine prepares the export, because that can take longer than any request for a piece.
	// It sets the other fields before it closes prepared.
	prepared chan struct{}
	exported
	err  error
	used time.Time
}

// exported is the contents of an export.
type exported struct {
	io.ReadCloser
	snapshot *outgoingSnapshot // nil for entries
}

func (e *logExport) isPrepared() bool {
	select {
	case <-e.prepared:
		return true
	default:
		return false
	}
}

var errPreparing = errors.New("it is still preparing the copy")

// read returns the next piece for a voter. The caller holds n.serving.
func (x *logExports) read(n *Node, voter string, args pieceArgs) (*logPiece, error) {
	if voters, _ := votersOf(n.group.servers(), ""); !slices.Contains(voters, voter) {
		return nil, errors.New("only a voter gets the log")
	}
	if args.Offset == 0 {
		select {
		case <-x.begin(n, voter, args).prepared:
		case <-time.After(prepareWait):
			return nil, errPreparing
		}
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	export := x.open[voter]
	if export == nil || export.next != args || !export.isPrepared() {
		return nil, errors.New("the copy was interrupted")
	}
	if export.err != nil {
		x.closeLocked(voter, export.err)
		return nil, export.err
	}
	piece, err := export.readPiece()
	if piece.Last || err != nil {
		x.closeLocked(voter, err)
	}
	return piece, err
}

// begin returns a voter's export. It prepares a new one, unless it is preparing one already, or has
// just what the voter asks for.
func (x *logExports) begin(n *Node, voter string, args pieceArgs) *logExport {
	x.mu.Lock()
	defer x.mu.Unlock()
	if export := x.open[voter]; export != nil && (export.next == args || !export.isPrepared()) {
		return export
	}
	x.closeLocked(voter, errors.New("the node has begun again"))
	export := &logExport{next: args, prepared: make(chan struct{})}
	n.workers.Go(func() {
		defer close(export.prepared)
		export.exported, export.err = n.group.exportLog(n.ctx, voter, args)
		export.used = time.Now()
	})
	if x.open == nil {
		x.open = map[string]*logExport{}
	}
	x.open[voter] = export
	return export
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
		if export.isPrepared() && time.Since(export.used) >= idle {
			x.closeLocked(voter, errors.New("the node no longer asks for it"))
		}
	}
}

// closeLocked ends an export that is prepared. failure is nil if all of it was read.
func (x *logExports) closeLocked(voter string, failure error) {
	if export := x.open[voter]; export != nil {
		if export.snapshot != nil {
			export.snapshot.ended(failure)
		}
		if export.err == nil {
			_ = export.Close() // it was only read
		}
		delete(x.open, voter)
	}
}

func (g *Group) exportLog(ctx context.Context, voter string, args pieceArgs) (exported, error) {
	if !g.logs.Holds(args.End.Index, args.End.Term) {
		return exported{}, fmt.Errorf("its log no longer has %s", args.End)
	}
	if first := g.store.FirstIndex(); first == 0 || args.From < first || (args.From == 1 && g.snapshotBeatsLog()) {
		return g.exportSnapshot(ctx, voter, args)
	}
	var entries []*raft.Log
	last, size := min(args.End.Index, args.From+exportEntries-1), 0
	for index := args.From; index <= last && size < pieceBytes; index++ {
		entry := new(raft.Log)
		if err := g.logs.GetLog(index, entry); err != nil {
			return exported{}, fmt.Errorf("read entry %d: %w", index, err)
		}
		entries = append(entries, entry)
		size += len(entry.Data)
	}
	data, err := json.Marshal(entries)
	return exported{ReadCloser: io.NopCloser(bytes.NewReader(data))}, err
}

func (g *Group) exportSnapshot(ctx context.Context, voter string, args pieceArgs) (exported, error) {
	snapshots := fsm.NewSnapshotStore(g.logs.LogStore)
	saved, err := g.listToSend(snapshots)
	if err != nil {
		return exported{}, err
	}
	if len(saved) == 0 || saved[0].Index < args.From {
		return exported{}, fmt.Errorf("neither its log nor its snapshot has entry %d", args.From)
	}
	_, stream, err := snapshots.Open(saved[0].ID)
	if err != nil {
		return exported{}, err
	}
	out, err := g.prepareSnapshot(ctx, voter, "the cluster has no leader, and the node needs the newest data", stream)
	if err == nil && out.meta.Index > args.End.Index {
		err = fmt.Errorf("its log has grown beyond %s", args.End)
		out.ended(err)
	}
	if err != nil {
		return exported{}, errors.Join(err, stream.Close())
	}
	return exported{ReadCloser: stream, snapshot: out}, nil
}

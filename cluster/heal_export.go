package cluster

import (
	"bytes"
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
// batch of entries as JSON, or the snapshot if the log no longer has them. Both can exceed a message,
// so they go in pieces.

const (
	pieceBytes = mib
	// exportEntries limits a batch of small entries. The voter syncs once for each batch.
	exportEntries = 4096
	// exportIdleTime is how long an export that nobody reads may keep its files.
	exportIdleTime = 2 * pieceTimeout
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
	snapshot *raft.SnapshotMeta
	next     pieceArgs
	used     time.Time
}

// read returns the next piece for a voter.
func (x *logExports) read(g *Group, voter string, args pieceArgs) (*logPiece, error) {
	if voters, _ := votersOf(g.servers(), ""); !slices.Contains(voters, voter) {
		return nil, errors.New("only a voter gets the log")
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if args.Offset == 0 {
		x.closeLocked(voter)
		export, err := g.exportLog(args)
		if err != nil {
			return nil, err
		}
		if x.open == nil {
			x.open = map[string]*logExport{}
		}
		x.open[voter] = export
	}
	export := x.open[voter]
	if export == nil || export.next != args {
		return nil, errors.New("the copy was interrupted")
	}
	data, err := io.ReadAll(io.LimitReader(export, pieceBytes))
	export.next.Offset += int64(len(data))
	export.used = time.Now()
	last := len(data) < pieceBytes
	if last || err != nil {
		x.closeLocked(voter)
	}
	return &logPiece{Snapshot: export.snapshot, Data: data, Last: last}, err
}

// closeIdle ends the exports that nobody has read for so long.
func (x *logExports) closeIdle(idle time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for voter, export := range x.open {
		if time.Since(export.used) >= idle {
			x.closeLocked(voter)
		}
	}
}

func (x *logExports) closeLocked(voter string) {
	if export := x.open[voter]; export != nil {
		_ = export.Close() // it was only read
		delete(x.open, voter)
	}
}

func (g *Group) exportLog(args pieceArgs) (*logExport, error) {
	if !g.logs.Holds(args.End.Index, args.End.Term) {
		return nil, fmt.Errorf("its log no longer has %s", args.End)
	}
	if first := g.store.FirstIndex(); first == 0 || args.From < first {
		return g.exportSnapshot(args)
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

func (g *Group) exportSnapshot(args pieceArgs) (*logExport, error) {
	snapshots := fsm.NewSnapshotStore(g.logs.LogStore)
	saved, err := snapshots.List()
	if err != nil {
		return nil, err
	}
	if len(saved) == 0 || saved[0].Index < args.From {
		return nil, fmt.Errorf("neither its log nor its snapshot has entry %d", args.From)
	}
	meta, stream, err := snapshots.Open(saved[0].ID)
	return &logExport{ReadCloser: stream, snapshot: meta, next: args}, err
}

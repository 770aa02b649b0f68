package cask

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// After an unnoticed rollback, directories of one cluster have committed different entries. The
// newest log by Raft's order may then be the abandoned one, so recover lets a person choose.

// history is a log, with the directories whose committed entries it contains.
type history struct {
	Dirs []string `json:"dirs"` // the newest first
	// The entries after Shared, up to Last, are lost with this history.
	Shared    uint64 `json:"shared"`
	Last      uint64 `json:"last"`
	LastWrite string `json:"last_write,omitempty"`
	// Keys counts the keys that these entries have written, and Examples names some. Deletions,
	// etcd's keys and some changes inside large collections are not counted.
	Keys     int      `json:"keys"`
	Examples []string `json:"examples"`
	// Command recovers this history. It is empty if the directories are a majority, and need none.
	Command string `json:"command,omitempty"`

	members []*datadir.Recovery
}

// forkError is the refusal to choose between histories, and the command's output.
type forkError struct {
	Done      bool       `json:"done"`
	Histories []*history `json:"histories"`
}

func (e *forkError) Error() string {
	return fmt.Sprintf("recover: the directories have %d histories, and you must choose one; nothing was changed", len(e.Histories))
}

// refuseFork returns a *forkError unless the newest log contains what all others have committed.
func refuseFork(ctx context.Context, dirs []*datadir.Recovery) error {
	if len(dirs) == 1 {
		return nil
	}
	histories, err := findHistories(ctx, dirs)
	if err != nil || len(histories) == 1 {
		return err
	}
	for _, h := range histories {
		err := withStore(ctx, h.Dirs[0], func(s *engine.Store) error { return h.describe(ctx, s, histories) })
		if err != nil {
			return err
		}
	}
	return &forkError{Histories: histories}
}

// findHistories opens one store at a time, because each one needs the memory of a node.
func findHistories(ctx context.Context, dirs []*datadir.Recovery) (histories []*history, err error) {
	sort.SliceStable(dirs, func(i, j int) bool { return dirs[i].NewerThan(dirs[j]) })
	points := map[*datadir.Recovery]map[uint64]fsm.Point{}
	for _, dir := range dirs {
		points[dir] = map[uint64]fsm.Point{}
		err := withStore(ctx, dir.Dir, func(s *engine.Store) error {
			log := fsm.NewLogStore(s)
			for _, other := range dirs {
				points[dir][other.Applied] = log.Point(other.Applied)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
		contained := false
		for _, h := range histories {
			if dir.Applied <= h.Last && !differ(points[h.members[0]][dir.Applied], points[dir][dir.Applied]) {
				h.Dirs, h.members, contained = append(h.Dirs, dir.Dir), append(h.members, dir), true
			}
		}
		if !contained {
			histories = append(histories, &history{Dirs: []string{dir.Dir}, Last: dir.Last, Examples: []string{}, members: []*datadir.Recovery{dir}})
		}
	}
	return histories, nil
}

// differ reports whether two logs certainly differ up to an entry.
func differ(a, b fsm.Point) bool {
	a.Committed, b.Committed = true, true // a recovery keeps all stored entries
	same, known := a.Compare(b)
	return known && !same
}

// withStore opens the store of a stopped node. A read-only view would lack the list of its terms.
func withStore(ctx context.Context, dir string, use func(*engine.Store) error) error {
	s, err := engine.OpenContext(ctx, filepath.Join(datadir.Group(dir), "cask"), &engine.Options{
		FS: asOwner(cli.ComputerOf(ctx), dir), Replicated: true, Logger: slog.New(slog.DiscardHandler),
		Merge: engine.MergePolicy{Disabled: true}, Scrub: engine.ScrubPolicy{Disabled: true},
	})
	if err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	return errors.Join(use(s), s.Close())
}

// describe finds out what is lost with this history, whose newest store is s.
func (h *history) describe(ctx context.Context, s *engine.Store, all []*history) (err error) {
	h.Shared = h.Last
	for _, other := range all {
		if other == h {
			continue
		}
		err := withStore(ctx, other.Dirs[0], func(theirs *engine.Store) error {
			h.Shared = lastShared(fsm.NewLogStore(s), fsm.NewLogStore(theirs), min(h.Shared, other.Last))
			return nil
		})
		if err != nil {
			return err
		}
	}
	h.countKeys(s)
	if survivors, _ := countVoters(h.members); survivors <= len(h.members[0].Voters)/2 {
		h.Command = "raftcask recover"
		for _, dir := range h.Dirs {
			h.Command += " " + paths.ShellWord(dir)
		}
	}
	h.LastWrite, err = lastWrite(s)
	return err
}

// lastShared returns the last entry that two logs have in common, up to the given one.
func lastShared(a, b *fsm.LogStore, last uint64) uint64 {
	return uint64(sort.Search(int(last), func(i int) bool { return differ(a.Point(uint64(i)+1), b.Point(uint64(i)+1)) }))
}

func (h *history) countKeys(s *engine.Store) {
	const examples, exampleBytes = 5, 60
	for cursor, more := uint64(0), true; more; more = cursor != 0 {
		cursor = s.ScanKeys(cursor, 1024, func(stored []byte, it engine.Item) {
			_, key, visible := keyspace.SplitDatabase(stored)
			if !visible || it.Version <= h.Shared {
				return
			}
			h.Keys++
			if len(h.Examples) < examples {
				h.Examples = append(h.Examples, string(key[:min(len(key), exampleBytes)]))
			}
		})
	}
	slices.Sort(h.Examples)
}

func (e *forkError) WriteText(w io.Writer) error {
	var b strings.Builder
	say := func(format string, a ...any) { fmt.Fprintf(&b, format+"\n", a...) }
	say("A directory was rolled back, and the cluster went on without some writes. Each history has committed entries that another one lacks.")
	for i, h := range e.Histories {
		say("\nhistory %d   %s", i+1, strings.Join(h.Dirs, ", "))
		say("last write  %s", cmp.Or(h.LastWrite, "none"))
		say("only here   %s", h.ownWrites())
		for k, other := range e.Histories {
			if k != i {
				say("would lose  entries %d to %d of history %d", other.Shared+1, other.Last, k+1)
			}
		}
		say("to choose   %s", cmp.Or(h.Command, "start these nodes: they are a majority, and need no recovery"))
	}
	say("\nKeep the other directories: \"raftcask cask salvage DIR COPY\" and \"raftcask restore COPY --all --merge\" bring their missing keys back.")
	_, err := io.WriteString(w, b.String())
	return err
}

func (h *history) ownWrites() string {
	text := fmt.Sprintf("entries %d to %d", h.Shared+1, h.Last)
	if h.Keys > 0 {
		text += fmt.Sprintf(", which wrote at least %s, such as %q", cli.Counted(h.Keys, "key"), h.Examples)
	}
	return text
}

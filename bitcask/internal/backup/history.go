package backup

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// The names in a backup directory. The package comment says what each holds.
const (
	MarkerName     = "HISTORY"
	keepName       = "KEEP"
	generationName = "base-%020d-%013d"
	logPrefix      = "log-"
	newName        = "new"
	oldName        = "old"

	markerHead = "raftcask history 1\n"
	// storeOwner begins the marker's second line if no generation has named its cluster.
	storeOwner = "store "
)

// Generation is the result of one backup. It ends with the entry Index, and was made at the Unix
// time Millis. No entry in it is later.
type Generation struct {
	Index  uint64
	Millis int64
}

// Name returns that of the generation's directory.
func (g Generation) Name() string { return fmt.Sprintf(generationName, g.Index, g.Millis) }

func parseGeneration(name string) (g Generation, ok bool) {
	_, err := fmt.Sscanf(name, generationName, &g.Index, &g.Millis)
	return g, err == nil && g.Name() == name
}

// History is what a backup directory has at one moment.
type History struct {
	Cluster     string       // "" if all generations were copied from a store's files
	Generations []Generation // oldest first
	Logs        []string     // the names of the files of a continuous backup, sorted
	store       string       // the id of the store, if Cluster is ""
}

// ReadHistory returns nil if dir is no backup directory. A directory with a manifest is none: it is
// a store, or one generation.
func ReadHistory(fs vfs.FS, dir string) (*History, error) {
	marker := filepath.Join(dir, MarkerName)
	text, err := vfs.ReadFile(fs, marker)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	names, listErr := vfs.Contents(fs, dir)
	if slices.Contains(names, disk.ManifestName) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if listErr != nil {
		return nil, listErr
	}
	owner, known := strings.CutPrefix(string(text), markerHead)
	if owner = strings.TrimSpace(owner); !known || owner == "" {
		return nil, fmt.Errorf("%s is damaged, or from a later version; each base-… beside it can be restored by itself", marker)
	}
	h := &History{Cluster: owner}
	if store, ok := strings.CutPrefix(owner, storeOwner); ok {
		h.Cluster, h.store = "", store
	}
	for _, name := range names {
		if g, ok := parseGeneration(name); ok {
			h.Generations = append(h.Generations, g)
		} else if strings.HasPrefix(name, logPrefix) {
			h.Logs = append(h.Logs, name)
		}
	}
	return h, nil
}

// Newest returns the path of the newest generation if dir is a backup directory, and otherwise dir.
// It refuses a continuous backup, whose log has later writes than any generation.
func Newest(fs vfs.FS, dir string) (string, error) {
	h, err := ReadHistory(fs, dir)
	switch {
	case h == nil:
		return dir, err
	case len(h.Logs) > 0:
		return dir, fmt.Errorf(`%w: it is a continuous backup, whose log only "raftcask restore" and "raftcask inspect" read; or name one base-… in it`, disk.ErrNoBackup)
	case len(h.Generations) == 0:
		return dir, fmt.Errorf("%w: its first generation is not complete", disk.ErrNoBackup)
	}
	return filepath.Join(dir, h.Generations[len(h.Generations)-1].Name()), nil
}

// last returns the newest generation whose manifest can be read, or nil.
func (h *History) last(fs vfs.FS, dir string) (*earlier, error) {
	for _, g := range slices.Backward(h.Generations) {
		path := filepath.Join(dir, g.Name())
		m, err := disk.ReadManifest(fs, path)
		if err != nil && !errors.Is(err, disk.ErrCorrupt) {
			return nil, err
		}
		if m != nil && backupIn(m) != nil {
			return &earlier{dir: path, store: m.StoreID, Checkpoint: backupIn(m)}, nil
		}
	}
	return nil, nil
}

// earlier is the generation with which a new one shares files.
type earlier struct {
	dir   string
	store disk.UID
	*disk.Checkpoint
}

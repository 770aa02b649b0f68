package lastbackup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// followedFile has as its modification time the moment up to which a continuous backup has stored
// all writes.
const followedFile = "continuous-backup"

// forgetAfter is the lag at which a continuous backup counts as given up. The age of the last whole
// copy is then too high as well, and shows the trouble.
const forgetAfter = 2 * 24 * time.Hour

// RecordStored notes that a continuous backup has all writes up to a moment. It does not sync:
// after a power cut, the lag only looks higher.
func RecordStored(dir string, upTo time.Time) error {
	name := filepath.Join(dir, followedFile)
	err := os.Chtimes(name, upTo, upTo)
	if errors.Is(err, fs.ErrNotExist) {
		if err = os.WriteFile(name, nil, 0o600); err == nil {
			err = os.Chtimes(name, upTo, upTo)
		}
	}
	return err
}

// Lag returns how far a continuous backup through the node in dir is behind: at least a
// millisecond, or 0 if the node knows of none.
func Lag(dir string) time.Duration {
	info, err := os.Stat(filepath.Join(dir, followedFile))
	if err != nil || time.Since(info.ModTime()).Abs() > forgetAfter {
		return 0
	}
	return max(time.Since(info.ModTime()), time.Millisecond)
}

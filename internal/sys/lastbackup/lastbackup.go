// Package lastbackup records when a node's data was last backed up. The record is the modification
// time of a file in the data directory, so another process can write it, and it survives restarts.
package lastbackup

import (
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// File is the name of the file.
const File = "last-backup"

// Record notes that a backup of the node in dir is complete and verified.
func Record(fs vfs.FS, dir string) error {
	return vfs.WriteFileAtomic(fs, dir, File, []byte(time.Now().Format(time.RFC3339)+"\n"))
}

// Time returns the zero time if the node in dir was never backed up.
func Time(dir string) time.Time {
	info, err := os.Stat(filepath.Join(dir, File))
	if err != nil {
		return time.Time{}
	}
	return info.ModTime().UTC().Truncate(time.Second)
}

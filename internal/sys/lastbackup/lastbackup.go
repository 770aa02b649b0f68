// Package lastbackup has the files in which a node's directory records backups.
//
// The cluster stores the time of its last backup (keyspace.LastBackup). File holds that time until
// the node can store it there: below the feature level of that key, while the cluster takes no
// writes, and after "raftcask cask backup", which is another process.
package lastbackup

import (
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// File is the name of the file. It has one line with the time, in the form of RFC 3339.
const File = "last-backup"

// Record notes that a backup of the node in dir is complete and verified.
func Record(fs vfs.FS, dir string) error {
	return vfs.WriteFileAtomic(fs, dir, File, []byte(time.Now().Format(time.RFC3339)+"\n"))
}

// Time returns the recorded time, or the zero time if there is none. It ignores the file's
// modification time, which a copy of the directory may have renewed.
func Time(dir string) time.Time {
	text, _ := os.ReadFile(filepath.Join(dir, File)) // a file that cannot be read proves no backup
	at, _ := time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	return at.UTC()
}

// Forget removes the record, unless another one than that of this time has replaced it.
func Forget(dir string, at time.Time) error {
	if !Time(dir).Equal(at) {
		return nil
	}
	return os.Remove(filepath.Join(dir, File))
}

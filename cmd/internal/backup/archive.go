package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// archiveName matches the names that people give to archives.
var archiveName = regexp.MustCompile(`\.(tar|tgz|age|tar\.[^/]*)$`)

// checkArchiveFile refuses a file that exists, and a name that promises another format.
func checkArchiveFile(name string, encrypted bool) error {
	switch {
	case encrypted != strings.HasSuffix(name, ".age"):
		return cli.Usagef("backup: the name of an archive ends with .age if it has --encrypt-to, and otherwise with .tar")
	case !encrypted && !strings.HasSuffix(name, ".tar"):
		return cli.Usagef(`backup: the name of an archive ends with .tar; to compress one, pipe "raftcask backup -" into the compressor`)
	}
	if _, err := os.Stat(filepath.Dir(name)); err != nil {
		return fmt.Errorf("no backup was made: %w", err)
	}
	return checkAbsent(name)
}

func checkAbsent(name string) error {
	_, err := os.Lstat(name)
	switch {
	case err == nil:
		return fmt.Errorf("%s exists, and a backup replaces no file: choose another name, or back up into a directory, which keeps generations", paths.ShellWord(name))
	case errors.Is(err, fs.ErrNotExist):
		return nil
	}
	return err
}

// checkStream refuses a standard output at which nobody would find the archive.
func checkStream(stdout io.Writer) error {
	if cli.IsTerminal(stdout) {
		return cli.Usagef("backup: standard output is a terminal: redirect the archive to a file or a pipe, and leave out -t with docker and kubectl")
	}
	if f, ok := stdout.(*os.File); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
			return errors.New("no backup was made: standard output is a file that is not empty, and an archive would damage what it has: give a new name, as in \"raftcask backup NAME.tar\"")
		}
	}
	return nil
}

// An incomplete archive has the name NAME.raftcask-NUMBER.part.
const partInfix, partSuffix = ".raftcask-", ".part"

// archiveInto writes an archive under a temporary name, and gives it its own when it is complete.
func (s *source) archiveInto(ctx context.Context, name string, to *seal.Recipients) (result, error) {
	file, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+partInfix+"*"+partSuffix)
	if err != nil {
		return result{}, err
	}
	defer func() { _ = os.Remove(file.Name()) }() // after a rename it is gone
	r, err := s.archive(ctx, file, to)
	if err = errors.Join(err, file.Close()); err != nil {
		return r, err
	}
	// Unlike a rename, a link never replaces a file. But not every file system has links.
	if err := os.Link(file.Name(), name); err != nil {
		if err := checkAbsent(name); err != nil {
			return r, err
		}
		if err := os.Rename(file.Name(), name); err != nil {
			return r, err
		}
	}
	removeParts(name)
	if err := vfs.OS().SyncDir(filepath.Dir(name)); !vfs.CannotSync(err) {
		return r, err
	}
	return r, nil
}

// removeParts removes what killed runs have left beside a complete archive. That takes nothing from
// a run that is still going on: it will be refused anyway, because the name exists.
func removeParts(name string) {
	dir := filepath.Dir(name)
	entries, _ := os.ReadDir(dir) // the backup is complete, whatever stays
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), filepath.Base(name)+partInfix) && strings.HasSuffix(e.Name(), partSuffix) {
			_ = os.Remove(filepath.Join(dir, e.Name())) // likewise
		}
	}
}

// archive writes the backup as one stream. With keys, that is compressed and encrypted.
func (s *source) archive(ctx context.Context, stdout io.Writer, to *seal.Recipients) (r result, err error) {
	if _, isFile := stdout.(*os.File); isFile { // a closed pipe would end the process without a word
		broken := make(chan os.Signal, 1)
		signal.Notify(broken, syscall.SIGPIPE)
		defer signal.Stop(broken)
	}
	write := func(w io.Writer) (err error) {
		r, err = s.copy(ctx, func(remote *engine.RemoteCheckpoint) (engine.BackupReport, error) { return remote.Archive(ctx, w) })
		return err
	}
	if out := (interruptible{ctx, stdout.Write}); to.Fingerprint() == "" {
		err = write(out)
	} else {
		err = to.Stream(out, write)
	}
	if err == nil {
		err = syncIfFile(stdout)
	}
	return r, err
}

// syncIfFile makes an archive durable. Some file systems report a full disk only now.
func syncIfFile(w io.Writer) error {
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err != nil || info.Mode().IsRegular() {
			return errors.Join(err, f.Sync())
		}
	}
	return nil
}

func isDiscarded(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return err == nil && nullErr == nil && os.SameFile(info, null)
}

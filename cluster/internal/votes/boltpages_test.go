package votes

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/host"
)

// written returns a file with so many notes.
func written(t testing.TB, notes int) []byte {
	path := filepath.Join(t.TempDir(), "raft.db")
	s, err := Open(&host.Host{}, path, noWatch(), func(error) {})
	random := rand.New(rand.NewPCG(1, 2))
	for i := 0; i < notes && err == nil; i++ { // each write checks the pages
		err = s.Note(fmt.Sprint("note ", random.IntN(notes)), strings.Repeat("x", random.IntN(30*notes)))
	}
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(s.SetTerm(7), s.Close())
	file, readErr := os.ReadFile(path)
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestFileWithBranchesAndLongValuesIsSound(t *testing.T) {
	must(t, checkPages(written(t, 300)))
}

func TestNoFlippedBitEndsTheProcess(t *testing.T) {
	file, path, refused := written(t, 3), filepath.Join(t.TempDir(), "raft.db"), 0
	root := metaAt(file, 0)
	if other := metaAt(file, os.Getpagesize()); other.txid > root.txid {
		root = other
	}
	for at := range 128 { // the headers, and the first keys
		for _, bit := range []byte{0x01, 0x10, 0x80} {
			damaged := slices.Clone(file)
			damaged[int(root.root*root.pageBytes)+at] ^= bit
			must(t, os.WriteFile(path, damaged, 0o600))
			s, err := Open(&host.Host{}, path, noWatch(), func(error) {})
			if errors.Is(err, engine.ErrCorrupt) {
				refused++
				continue
			}
			must(t, err)
			must(t, s.Close())
		}
	}
	if refused == 0 {
		t.Error("no damage was found")
	}
}

func TestFileThatIsWipedInUseIsDamageAndCanBeClosed(t *testing.T) {
	for _, size := range []int{0, 32 << 10} {
		path := filepath.Join(t.TempDir(), "raft.db")
		s, err := Open(&host.Host{}, path, noWatch(), func(error) {})
		must(t, err)
		must(t, os.WriteFile(path, make([]byte, size), 0o600))
		if err := s.SetTerm(2); !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("%d zeros: %v", size, err)
		}
		must(t, s.Close())
	}
}

func FuzzCheckPages(f *testing.F) {
	f.Add(written(f, 3))
	f.Fuzz(func(t *testing.T, file []byte) {
		if err := checkPages(file); err != nil && !errors.Is(err, engine.ErrCorrupt) {
			t.Error(err)
		}
	})
}

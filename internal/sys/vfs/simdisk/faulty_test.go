package simdisk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

var errDisk = errors.New("disk on fire")

// everyOperation does each kind of operation once and returns the first error.
func everyOperation(fsys vfs.FS) error {
	if err := fsys.MkdirAll("d"); err != nil {
		return err
	}
	lock, err := fsys.Lock("d/LOCK", "me")
	if err != nil {
		return err
	}
	f, err := fsys.Create("d/a")
	if err != nil {
		return errors.Join(err, lock.Close())
	}
	_, writeErr := f.WriteAt([]byte("hello"), 0)
	_, readErr := f.ReadAt(make([]byte, 3), 0)
	_, sizeErr := f.Size()
	_, listErr := fsys.List("d")
	return errors.Join(writeErr, readErr, sizeErr, listErr,
		f.Preallocate(10), f.Truncate(5), f.Sync(), f.Close(),
		fsys.Rename("d/a", "d/b"), fsys.SyncDir("d"), lock.Close(),
		openAndClose(fsys.Open("d/b")), openAndClose(fsys.OpenRead("d/b")), fsys.Remove("d/b"))
}

func openAndClose(f vfs.File, err error) error {
	if err != nil {
		return err
	}
	return f.Close()
}

func TestHookSeesEveryOperationNumbered(t *testing.T) {
	var ops []string
	var seq int64
	fsys := NewFaulty(NewMem(), func(op Op) *Fault {
		if seq++; op.Seq != seq {
			t.Errorf("operation %v has number %d, want %d", op.Kind, op.Seq, seq)
		}
		ops = append(ops, fmt.Sprint(op.Kind, " ", op.Name, op.To))
		return nil
	})
	must(t, everyOperation(fsys))
	want := []string{
		"mkdir d", "lock d/LOCK", "create d/a", "write d/a", "read d/a", "size d/a", "list d", "preallocate d/a",
		"truncate d/a", "sync d/a", "close d/a", "rename d/ad/b", "syncdir d",
		"close d/LOCK", "open d/b", "close d/b", "open d/b", "close d/b", "remove d/b",
	}
	if !slices.Equal(ops, want) {
		t.Fatalf("got  %q\nwant %q", ops, want)
	}
	if fsys.Ops() != int64(len(want)) {
		t.Fatalf("%d operations counted", fsys.Ops())
	}
}

func TestEveryOperationCanFailBeforeAndAfterItsEffect(t *testing.T) {
	count := NewFaulty(NewMem(), nil)
	must(t, everyOperation(count))
	for seq := range count.Ops() {
		for _, after := range []bool{false, true} {
			fault := Fault{Err: errDisk, AfterPersisting: after}
			if err := everyOperation(NewFaulty(NewMem(), FailOnce(seq+1, fault))); !errors.Is(err, errDisk) {
				t.Errorf("operation %d, after persisting %v: %v", seq+1, after, err)
			}
		}
	}
}

func TestFaultBeforeEffectChangesNothingAndAfterEffectChangesAll(t *testing.T) {
	for after, want := range map[bool]string{false: "f=old", true: "d/ g=old"} {
		m := NewMem()
		must(t, vfs.WriteFileSync(m, "f", []byte("old")))
		fsys := NewFaulty(m, func(Op) *Fault { return &Fault{Err: errDisk, AfterPersisting: after} })
		for what, err := range map[string]error{"rename": fsys.Rename("f", "g"), "mkdir": fsys.MkdirAll("d")} {
			if !errors.Is(err, errDisk) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if got := tree(m); got != want {
			t.Errorf("after %v: %q", after, got)
		}
		if err := fsys.Remove("absent"); after && !errors.Is(err, fs.ErrNotExist) { // the real error wins
			t.Errorf("remove of nothing: %v", err)
		}
	}
}

// TestPartialWriteLeavesThePrefix: Fault.Then runs after the change and before its error is
// returned.
func TestPartialWriteLeavesThePrefix(t *testing.T) {
	for _, c := range []struct {
		fault Fault
		err   error
		left  string
	}{
		{Fault{Err: errDisk}, errDisk, "f="},
		{Fault{Err: errDisk, PartialBytes: 3}, errDisk, "f=hel"},
		{Fault{AfterPersisting: true}, io.ErrShortWrite, "f=hello"}, // without Err, it must not look like success
	} {
		m, seen := NewMem(), ""
		c.fault.Then = func() { seen = tree(m) }
		f, err := NewFaulty(m, func(op Op) *Fault {
			if op.Kind == OpWrite {
				return &c.fault
			}
			return nil
		}).Create("f")
		must(t, err)
		if n, err := f.WriteAt([]byte("hello"), 0); n != 0 || !errors.Is(err, c.err) || seen != c.left || tree(m) != c.left {
			t.Errorf("%+v: wrote %d, %v; it left %q, Then saw %q", c.fault, n, err, tree(m), seen)
		}
	}
}

func TestFailFromIsForEverAndFailOnceIsNot(t *testing.T) {
	fsys := NewFaulty(NewMem(), FailOnce(2, Fault{Err: errDisk}))
	for i := int64(1); i <= 4; i++ {
		if err := fsys.MkdirAll("d"); (err != nil) != (i == 2) {
			t.Fatalf("once: operation %d: %v", i, err)
		}
	}
	m := NewMem()
	fsys = NewFaulty(m, FailFrom(2, Fault{Err: errDisk, AfterPersisting: true}))
	for i := int64(1); i <= 4; i++ {
		if err := fsys.MkdirAll(fmt.Sprint(i)); (err != nil) != (i >= 2) {
			t.Fatalf("from: operation %d: %v", i, err)
		}
	}
	if got := tree(m); got != "1/ 2/" { // the second operation took effect, the later ones did not
		t.Fatal(got)
	}
}

func TestFaultOnCloseStillCloses(t *testing.T) {
	m := NewMem()
	fsys := NewFaulty(m, func(op Op) *Fault {
		if op.Kind == OpClose {
			return &Fault{Err: errDisk}
		}
		return nil
	})
	lock, err := fsys.Lock("LOCK", "me")
	must(t, err)
	if err := lock.Close(); !errors.Is(err, errDisk) {
		t.Fatal(err)
	}
	if _, err := m.Lock("LOCK", "other"); err != nil {
		t.Fatalf("the lock was not freed: %v", err)
	}
}

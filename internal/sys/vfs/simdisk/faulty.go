package simdisk

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// OpKind is a kind of file system operation.
type OpKind uint8

// The operations that a hook sees.
const (
	OpCreate OpKind = iota + 1
	OpOpen          // Open and OpenRead
	OpRead
	OpWrite
	OpSync
	OpTruncate
	OpPreallocate
	OpRename
	OpRemove
	OpSyncDir
	OpList
	OpMkdir
	OpClose // of a file or of a lock
	OpLock
	OpSize
	OpWriteBack
	OpMap   // any Fault makes it fail without effect; the hook does not see reads through the map
	OpStore // a write through a vfs.Window, which is no system call
	OpLink
)

var opNames = [...]string{
	"none", "create", "open", "read", "write", "sync", "truncate", "preallocate", "rename",
	"remove", "syncdir", "list", "mkdir", "close", "lock", "size", "write back", "map", "store", "link",
}

func (k OpKind) String() string {
	if int(k) < len(opNames) {
		return opNames[k]
	}
	return "op " + strconv.Itoa(int(k))
}

// Op is an operation that is about to happen.
type Op struct {
	Kind OpKind
	Name string // the file or directory; for a rename: the old name; for an open file: the name it was opened with
	Seq  int64  // number of the operation; each Faulty counts from 1
	To   string // the new name of a rename or a link
	Len  int    // bytes of a read or write
}

// Fault is how an operation fails.
type Fault struct {
	// Err is returned to the caller. A nil Err means io.ErrShortWrite, so that no fault goes
	// unnoticed.
	Err error
	// AfterPersisting performs the operation first: the caller sees an error, but the disk has the
	// change.
	AfterPersisting bool
	// PartialBytes is how many bytes are read or written before a read or write fails.
	PartialBytes int
	// Mangle makes a read or write succeed with other bytes. It changes the bytes that were read,
	// or a copy of those to write. If Mangle is set, the other fields have no effect.
	Mangle func(p []byte)
	// The function Then is called after all changes to the disk, just before the error is returned.
	Then func()
	// Linger makes an operation that moves no bytes succeed. It is called after the operation's
	// effect, so a sync that lingers does not cover what is written meanwhile. If Linger is set,
	// the other fields have no effect.
	Linger func()
}

func (f *Fault) err() error {
	if f.Then != nil {
		f.Then()
	}
	if f.Err == nil {
		return io.ErrShortWrite
	}
	return f.Err
}

// FailOnce returns a hook that fails only operation seq.
func FailOnce(seq int64, f Fault) func(Op) *Fault {
	return func(op Op) *Fault {
		if op.Seq == seq {
			return &f
		}
		return nil
	}
}

// FailFrom returns a hook that fails operation seq as f says. All later operations fail without any
// effect, as if the disk were gone.
func FailFrom(seq int64, f Fault) func(Op) *Fault {
	gone := Fault{Err: f.Err}
	return func(op Op) *Fault {
		switch {
		case op.Seq == seq:
			return &f
		case op.Seq > seq:
			return &gone
		}
		return nil
	}
}

// Faulty passes operations on to another file system unless its hook says otherwise.
type Faulty struct {
	inner vfs.FS
	hook  func(Op) *Fault
	seq   atomic.Int64
}

// NewFaulty wraps inner. Each operation first calls the hook, and passes if the hook returns nil.
// The hook may block and may use inner. It must be safe for concurrent use.
func NewFaulty(inner vfs.FS, hook func(Op) *Fault) *Faulty {
	return &Faulty{inner: inner, hook: hook}
}

// Ops returns how many operations there have been.
func (f *Faulty) Ops() int64 { return f.seq.Load() }

// fault numbers an operation and asks the hook.
func (f *Faulty) fault(op Op) *Fault {
	op.Seq = f.seq.Add(1)
	if f.hook == nil {
		return nil
	}
	return f.hook(op)
}

// do performs an operation that returns only an error.
func (f *Faulty) do(op Op, perform func() error) error {
	fault := f.fault(op)
	if fault == nil {
		return perform()
	}
	if fault.Linger != nil {
		defer fault.Linger()
		return perform()
	}
	if fault.AfterPersisting {
		if err := perform(); err != nil {
			return err
		}
	}
	return fault.err()
}

// opened performs an operation that opens something. If the operation succeeds but the fault
// reports an error, opened closes the result again.
func opened[T io.Closer](f *Faulty, op Op, perform func() (T, error)) (T, error) {
	var result T
	err := f.do(op, func() (err error) {
		result, err = perform()
		return err
	})
	if err == nil {
		return result, nil
	}
	if any(result) != nil {
		_ = result.Close() // the fault is the error to report
	}
	var none T
	return none, err
}

func (f *Faulty) file(kind OpKind, name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	inner, err := opened(f, Op{Kind: kind, Name: name}, func() (vfs.File, error) { return open(name) })
	if err != nil {
		return nil, err
	}
	return &faultyFile{fs: f, inner: inner, name: name}, nil
}

// Create implements FS.
func (f *Faulty) Create(name string) (vfs.File, error) { return f.file(OpCreate, name, f.inner.Create) }

// Open implements FS.
func (f *Faulty) Open(name string) (vfs.File, error) { return f.file(OpOpen, name, f.inner.Open) }

// OpenRead implements FS.
func (f *Faulty) OpenRead(name string) (vfs.File, error) {
	return f.file(OpOpen, name, f.inner.OpenRead)
}

// Remove implements FS.
func (f *Faulty) Remove(name string) error {
	return f.do(Op{Kind: OpRemove, Name: name}, func() error { return f.inner.Remove(name) })
}

// Rename implements FS.
func (f *Faulty) Rename(from, to string) error {
	return f.do(Op{Kind: OpRename, Name: from, To: to}, func() error { return f.inner.Rename(from, to) })
}

// List implements FS.
func (f *Faulty) List(dir string) (names []string, err error) {
	err = f.do(Op{Kind: OpList, Name: dir}, func() (err error) {
		names, err = f.inner.List(dir)
		return err
	})
	if err != nil {
		return nil, err
	}
	return names, nil
}

// Free implements vfs.Spacer. The hook does not see it.
func (f *Faulty) Free(dir string) (bytes int64, known bool) { return vfs.Free(f.inner, dir) }

// MkdirAll implements FS.
func (f *Faulty) MkdirAll(dir string) error {
	return f.do(Op{Kind: OpMkdir, Name: dir}, func() error { return f.inner.MkdirAll(dir) })
}

// SyncDir implements FS.
func (f *Faulty) SyncDir(dir string) error {
	return f.do(Op{Kind: OpSyncDir, Name: dir}, func() error { return f.inner.SyncDir(dir) })
}

// Lock implements FS.
func (f *Faulty) Lock(name, holder string) (io.Closer, error) {
	inner, err := opened(f, Op{Kind: OpLock, Name: name}, func() (io.Closer, error) { return f.inner.Lock(name, holder) })
	if err != nil {
		return nil, err
	}
	return &faultyLock{fs: f, inner: inner, name: name}, nil
}

type faultyLock struct {
	fs    *Faulty
	inner io.Closer
	name  string
}

// Close always frees the lock, as closing a descriptor does.
func (l *faultyLock) Close() error {
	return l.fs.close(l.name, l.inner)
}

func (f *Faulty) close(name string, inner io.Closer) error {
	fault := f.fault(Op{Kind: OpClose, Name: name})
	err := inner.Close()
	if fault != nil && err == nil {
		err = fault.err()
	}
	return err
}

type faultyFile struct {
	fs    *Faulty
	inner vfs.File
	name  string
}

func (f *faultyFile) ReadAt(p []byte, off int64) (int, error) {
	return f.transfer(OpRead, p, off, f.inner.ReadAt)
}

// WriteAt reports no bytes after an error, even if it wrote some. os.File does the same.
func (f *faultyFile) WriteAt(p []byte, off int64) (int, error) {
	n, err := f.transfer(OpWrite, p, off, f.inner.WriteAt)
	if err != nil {
		return 0, err
	}
	return n, nil
}

// transfer performs a read or a write. If there is a fault, it may transfer all bytes, some or
// none.
func (f *faultyFile) transfer(kind OpKind, p []byte, off int64, move func([]byte, int64) (int, error)) (int, error) {
	fault := f.fs.fault(Op{Kind: kind, Name: f.name, Len: len(p)})
	if fault == nil {
		return move(p, off)
	}
	if fault.Mangle != nil {
		return mangled(kind, p, off, move, fault.Mangle)
	}
	n := 0
	if fault.AfterPersisting {
		n = len(p)
	} else if fault.PartialBytes > 0 {
		n = min(fault.PartialBytes, len(p))
	}
	if n > 0 {
		if moved, err := move(p[:n], off); err != nil {
			return moved, err
		}
	}
	return n, fault.err()
}

func mangled(kind OpKind, p []byte, off int64, move func([]byte, int64) (int, error), mangle func([]byte)) (int, error) {
	if kind != OpRead {
		p = slices.Clone(p) // the caller's bytes stay as they are
		mangle(p)
		return move(p, off)
	}
	n, err := move(p, off)
	mangle(p[:n])
	return n, err
}

func (f *faultyFile) Sync() error {
	return f.fs.do(Op{Kind: OpSync, Name: f.name}, f.inner.Sync)
}

func (f *faultyFile) Truncate(size int64) error {
	return f.fs.do(Op{Kind: OpTruncate, Name: f.name}, func() error { return f.inner.Truncate(size) })
}

func (f *faultyFile) Preallocate(size int64) error {
	return f.fs.do(Op{Kind: OpPreallocate, Name: f.name}, func() error { return f.inner.Preallocate(size) })
}

func (f *faultyFile) Size() (size int64, err error) {
	err = f.fs.do(Op{Kind: OpSize, Name: f.name}, func() (err error) {
		size, err = f.inner.Size()
		return err
	})
	if err != nil {
		return 0, err
	}
	return size, nil
}

// Close always closes the file, as close(2) does.
func (f *faultyFile) Close() error { return f.fs.close(f.name, f.inner) }

// Map implements Mapper if the wrapped file does. The hook does not see reads through the map.
func (f *faultyFile) Map(sizeBytes int) ([]byte, error) {
	if fault := f.fs.fault(Op{Kind: OpMap, Name: f.name, Len: sizeBytes}); fault != nil {
		return nil, fault.err()
	}
	mapper, ok := f.inner.(vfs.Mapper)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return mapper.Map(sizeBytes)
}

// WriteBack implements WriteBacker if the wrapped file does.
func (f *faultyFile) WriteBack(from, to int64) error {
	inner, ok := f.inner.(vfs.WriteBacker)
	if !ok {
		return errors.ErrUnsupported
	}
	return f.fs.do(Op{Kind: OpWriteBack, Name: f.name, Len: int(to - from)}, func() error { return inner.WriteBack(from, to) })
}

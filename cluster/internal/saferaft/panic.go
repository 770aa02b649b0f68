package saferaft

import (
	"errors"
	"fmt"
	"runtime/debug"
	"syscall"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// WithoutPanic turns a panic in fn into an engine.ErrCorrupt: BoltDB panics over invalid pages, and
// a file that is shorter than its memory map causes a fault. But raft panics with the error of any
// read that fails, and an error of the system, such as a lack of memory, is no damage.
func WithoutPanic(fn func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if cause, ok := p.(error); ok && (errors.Is(cause, engine.ErrCorrupt) || errors.As(cause, new(syscall.Errno))) {
			err = cause
		} else if p != nil {
			err = fmt.Errorf("%w: %v", engine.ErrCorrupt, p)
		}
	}()
	return fn()
}

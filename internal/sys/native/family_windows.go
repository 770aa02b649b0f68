package native

import (
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

var queryJobInformation = kernel32.NewProc("QueryInformationJobObject")

// Family is a command and the processes that it starts. None of them can leave its job object.
type Family struct {
	// Changed is closed when the command has ended, and nil once Poll has reported that.
	Changed <-chan struct{}

	cmd   *exec.Cmd
	child *Child
}

// StartFamily starts a command. The caller must call Release.
func StartFamily(cmd *exec.Cmd) (*Family, error) {
	child, err := Start(cmd, Tie{})
	if err != nil {
		return nil, err
	}
	return &Family{Changed: child.ended, cmd: cmd, child: child}, nil
}

// Signal is Child.Signal.
func (f *Family) Signal(sig syscall.Signal) { f.child.Signal(sig) }

// Poll reports whether the command itself has ended, and its exit code.
func (f *Family) Poll() (code int, ended bool) {
	select {
	case <-f.child.ended:
		f.Changed = nil
		return f.cmd.ProcessState.ExitCode(), true
	default:
		return 0, false
	}
}

// Remains reports whether the command has left a process behind. Daemons always count.
func (f *Family) Remains(bool) bool {
	var info struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_      [4]int64
		_      [2]uint32
		active uint32
		_      uint32
	}
	ok, _, _ := queryJobInformation.Call(uintptr(f.child.job), windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&info)), unsafe.Sizeof(info), 0)
	return ok != 0 && info.active > 0
}

// Release frees what the Family needs. Remaining processes keep running.
func (f *Family) Release() { f.child.Release() }

// Monotonic reads a clock that nobody can set, and that all processes of this machine share.
func Monotonic() time.Duration { return windows.DurationSinceBoot() }

// IgnoredSignals returns nil, because Windows has no such signals.
func IgnoredSignals() []os.Signal { return nil }

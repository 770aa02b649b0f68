package testbed

import (
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// Delay returns how much longer a sync of a thread takes.
type Delay func(thread int) time.Duration

// Always is the same Delay for all threads.
func Always(delay time.Duration) Delay { return func(int) time.Duration { return delay } }

// SlowSyncs makes every fsync and fdatasync take longer, in this process and in those that it
// starts from now on. A laptop's disk then behaves like a volume in a cloud. A seccomp filter holds
// back each of these calls until this process lets the call continue. This works for any program,
// and without root. The filter cannot be removed again, and costs some time even without a delay.
func SlowSyncs(delay Delay) error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// TSYNC applies the filter to all threads of this process, because any of them may start a
	// server.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV |
		unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH

	runtime.LockOSThread() // prctl and seccomp must run on the same thread
	defer runtime.UnlockOSThread()
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("slow syncs: %w", err)
	}
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("slow syncs: this needs Linux 5.19 and the right to use seccomp: %w", errno)
	}
	go delaySyncs(listener, delay)
	return nil
}

// heldCall is struct seccomp_notif of the kernel, and release is struct seccomp_notif_resp.
type heldCall struct {
	id     uint64
	thread uint32
	_      [68]byte // flags, and the system call
}

type release struct {
	id    uint64
	_     [12]byte // the result of the call; not used, because the kernel makes the call
	flags uint32
}

func delaySyncs(listener uintptr, delay Delay) {
	for {
		var call heldCall
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call)))
		if errors.Is(errno, unix.EINTR) || errors.Is(errno, unix.ENOENT) { // ENOENT: the caller was killed
			continue
		}
		if errno != 0 {
			panic(fmt.Sprintf("slow syncs: %v", errno)) // otherwise the servers would wait forever
		}
		go func() {
			pause := unix.NsecToTimespec(delay(int(call.thread)).Nanoseconds())
			_ = unix.Nanosleep(&pause, nil) // time.Sleep can take a millisecond longer
			answer := release{id: call.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			// This fails if the caller was killed in the meantime, which does no harm.
			_, _, _ = unix.Syscall(unix.SYS_IOCTL, listener, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer)))
		}()
	}
}

// SlowDisks delays the syncs of some processes.
type SlowDisks struct {
	enabled bool
	delays  sync.Map // of time.Duration, by the id of the process as text
}

// Enable concerns the processes that start from now on.
func (d *SlowDisks) Enable() error {
	d.delays.Clear()
	if d.enabled {
		return nil
	}
	d.enabled = true
	return SlowSyncs(func(thread int) time.Duration {
		pid, _ := machine.Field(fmt.Sprintf("/proc/%d/status", thread), "Tgid") // "" if it was killed
		found, _ := d.delays.Load(pid)
		delay, _ := found.(time.Duration)
		return delay
	})
}

// Set makes each sync of a node take so much longer.
func (d *SlowDisks) Set(n *Node, delay time.Duration) {
	d.delays.Store(strconv.Itoa(n.PID()), delay)
}

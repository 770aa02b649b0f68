package native

import (
	"errors"
	"fmt"
	"os/exec"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

var resumeProcess = windows.NewLazySystemDLL("ntdll.dll").NewProc("NtResumeProcess")

// bond is a job object. Windows kills the job's processes when its only handle is closed.
type bond struct {
	job windows.Handle
	pid uint32
}

func (b *bond) start(cmd *exec.Cmd, _ Tie) (err error) {
	if b.job, err = windows.CreateJobObject(nil, nil); err != nil {
		return fmt.Errorf("create a job object: %w", err)
	}
	// The child is suspended until it is in the job, so none of its children escapes.
	cmd.SysProcAttr.CreationFlags |= windows.CREATE_SUSPENDED | windows.CREATE_NEW_PROCESS_GROUP
	if err := cmd.Start(); err != nil {
		b.release()
		return err
	}
	b.pid = uint32(cmd.Process.Pid)
	if err := b.enter(); err != nil {
		b.release()
		return errors.Join(fmt.Errorf("put %s into a job object: %w", cmd.Path, err), cmd.Process.Kill(), cmd.Wait())
	}
	return nil
}

func (b *bond) enter() error {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE|windows.PROCESS_SUSPEND_RESUME, false, b.pid)
	if err != nil {
		return err
	}
	defer func() { _ = windows.CloseHandle(process) }() // fails only for an invalid handle
	if err := errors.Join(b.limit(windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE), windows.AssignProcessToJobObject(b.job, process)); err != nil {
		return err
	}
	if status, _, _ := resumeProcess.Call(uintptr(process)); uint32(status) != 0 {
		return windows.NTStatus(status)
	}
	return nil
}

var setJobInformation = kernel32.NewProc("SetInformationJobObject")

func (b *bond) limit(flags uint32) error {
	var info windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	info.BasicLimitInformation.LimitFlags = flags
	ok, _, err := setJobInformation.Call(uintptr(b.job), windows.JobObjectExtendedLimitInformation, uintptr(unsafe.Pointer(&info)), unsafe.Sizeof(info))
	if ok == 0 {
		return err
	}
	return nil
}

func (b *bond) signal(sig syscall.Signal) {
	if sig != syscall.SIGKILL {
		if err := windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, b.pid); err == nil {
			return
		}
	}
	_ = windows.TerminateJobObject(b.job, 128+uint32(sig)) // the job may be empty
}

func (b *bond) release() {
	_ = errors.Join(b.limit(0), windows.CloseHandle(b.job)) // both fail only for an invalid handle
}

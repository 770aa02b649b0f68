package native

import (
	"bytes"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// AdoptOrphans makes this process the parent of each descendant whose own parent ends. It reports
// whether the system can do that, and can list the descendants.
func AdoptOrphans() bool {
	self, _ := os.Readlink("/proc/self") // /proc may be absent, or belong to another namespace
	if self != strconv.Itoa(os.Getpid()) {
		return false
	}
	return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil
}

func dieWithThread(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// descendants lists each parent before its children, and includes zombies.
func descendants() []process {
	entries, _ := os.ReadDir("/proc/") // AdoptOrphans has checked it
	children := map[int][]process{}
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + entry.Name() + "/stat") // empty if the process is gone
		afterName := string(stat[bytes.LastIndexByte(stat, ')')+1:])
		p := process{pid: pid}
		var state string
		var parent int
		if _, err := fmt.Sscan(afterName, &state, &parent, &p.group, &p.session); err == nil {
			children[parent] = append(children[parent], p)
		}
	}
	found := children[os.Getpid()]
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].pid]...)
	}
	return found
}

// isIgnored asks the kernel, because package signal does not know of SIGTSTP, SIGTTIN and SIGTTOU.
func isIgnored(sig syscall.Signal) bool {
	status, _ := os.ReadFile("/proc/self/status") // empty without /proc
	_, rest, _ := bytes.Cut(status, []byte("\nSigIgn:"))
	var mask uint64
	_, _ = fmt.Sscanf(string(rest), "%x", &mask) // otherwise it stays 0
	return mask&(1<<(sig-1)) != 0 || signal.Ignored(sig)
}

package clock

import (
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// bootID is a random id that the kernel chooses at each start of the machine.
var bootID = sync.OnceValue(func() string {
	id, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // if it is empty, the machine's uptime is not used
	return strings.TrimSpace(string(id))
})

// machineUptime returns how long the machine has been up, including the time during which it was
// suspended. boot identifies its last start, and is empty if the system does not provide it.
func machineUptime() (boot string, uptime time.Duration) {
	var t unix.Timespec
	// The proposer asks for each entry. unix.ClockGettime would wake the runtime's monitor thread,
	// although this call never blocks.
	_, _, errno := unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_BOOTTIME, uintptr(unsafe.Pointer(&t)), 0)
	if errno != 0 {
		return "", 0
	}
	return bootID(), time.Duration(t.Nano())
}

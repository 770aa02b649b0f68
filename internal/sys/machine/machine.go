// Package machine returns what the operating system knows about this process and its disk, for INFO
// and the metrics. A value that the system does not provide is 0.
package machine

import (
	"fmt"
	"os"
	"runtime/metrics"
	"strings"
)

// Space describes a file system, in bytes.
type Space struct{ Free, Size uint64 }

// HeapBytes returns the memory of all objects, including dead ones that are not collected yet.
// Clients may send INFO every second, so HeapBytes avoids ReadMemStats, which stops all goroutines.
func HeapBytes() int64 {
	sample := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}}
	metrics.Read(sample)
	if sample[0].Value.Kind() != metrics.KindUint64 {
		return 0
	}
	return int64(sample[0].Value.Uint64())
}

// ResidentBytes returns the resident memory of this process, now and at its peak.
func ResidentBytes() (now, peak int64) {
	status, _ := os.ReadFile("/proc/self/status") // missing on other systems
	field := func(name string) int64 {
		_, rest, _ := strings.Cut(string(status), name)
		var kib int64
		_, _ = fmt.Sscan(rest, &kib) // kib stays 0 on an error
		return kib << 10
	}
	return field("VmRSS:"), field("VmHWM:")
}

package vitals

import "fmt"

// MemoryShortage says whether commands lack memory, and what to do. Both texts are empty if they
// don't, or if v is nil.
func (v *Vitals) MemoryShortage() (problem, remedy string) {
	if v == nil {
		return "", ""
	}
	refused := fmt.Sprintf("commands refused for lack of memory in the last minutes: %d", v.Recent.MemoryRefusals)
	switch {
	case v.ScarceMemory > 0:
		return fmt.Sprintf("only %d MiB of memory are free, and this process uses %d MiB; %s", v.ScarceMemory>>20, v.Memory.Used>>20, refused),
			"Give the machine or container more memory, or move other programs away. Large commands take turns, or are refused."
	case v.Recent.MemoryRefusals > 0:
		return refused, "Ask for a part at a time, as with SCAN, or give the node more memory."
	}
	return "", ""
}

package server

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

func TestKeysShowsARenamedKeyUnderOneName(t *testing.T) {
	t.Parallel()
	s := startPorts(t, Config{})
	for part := range 20 {
		var line strings.Builder
		for i := range 1000 {
			fmt.Fprintf(&line, " k:%d:%d v", part, i)
		}
		ask(s, "MSET"+line.String())
	}
	names := []string{"k:0:job", "k:9:job"} // at both ends of the order
	ask(s, "SET "+names[0]+" v")
	var renames atomic.Int64
	var renamer sync.WaitGroup
	renamer.Go(func() {
		for i := range 200 {
			ask(s, "RENAME "+names[i%2]+" "+names[1-i%2])
			renames.Add(1)
		}
	})
	defer renamer.Wait()
	for renames.Load() < 200 {
		for _, line := range []string{"KEYS *job", "KEYS k:*job"} {
			if got := ask(s, line); strings.Count(got, "job") != 1 {
				t.Fatalf("%s: %s", line, got)
			}
		}
	}
}

package admin

import (
	"bytes"
	"context"
	"fmt"
	"runtime/pprof"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	defaultProfileSeconds = 10
	// maxProfileSeconds is well below the time that the HTTP port allows for an answer.
	maxProfileSeconds = 30
)

// profile answers RAFTCASK PROFILE kind [seconds]. A profile has stacks and counts, and no keys or
// values. There is no dump of each goroutine and no trace: the first stops the whole process while
// it is written, and the second has no bound on its size.
func (s *Commands) profile(ctx context.Context, args [][]byte) command.Reply {
	kind, seconds := strings.ToLower(string(args[0])), defaultProfileSeconds
	switch {
	case len(args) > 2:
		return command.WrongArgs("raftcask|profile")
	case kind != "cpu" && kind != "heap" && kind != "allocs" && kind != "goroutine":
		return command.Err("ERR the profiles are cpu, heap, allocs and goroutine")
	case len(args) == 2 && kind != "cpu":
		return command.Err("ERR only the profile of the CPU takes seconds")
	case len(args) == 2:
		var err error
		if seconds, err = strconv.Atoi(string(args[1])); err != nil || seconds < 1 || seconds > maxProfileSeconds {
			return command.Err(fmt.Sprintf("ERR seconds must be a whole number from 1 to %d", maxProfileSeconds))
		}
	}
	if !s.profiling.CompareAndSwap(false, true) {
		return command.NotApplied("the node makes one profile at a time")
	}
	defer s.profiling.Store(false)
	var out bytes.Buffer
	if err := writeProfile(ctx, &out, kind, time.Duration(seconds)*time.Second); err != nil {
		return command.NotApplied("profile: " + err.Error())
	}
	return command.Bulk(out.Bytes())
}

func writeProfile(ctx context.Context, out *bytes.Buffer, kind string, length time.Duration) error {
	if kind != "cpu" {
		return pprof.Lookup(kind).WriteTo(out, 0)
	}
	if err := pprof.StartCPUProfile(out); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	wait.For(ctx, length)
	return ctx.Err()
}

package disklog

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/trace"
)

// Stopwatch measures one step for the trace that runs. The zero value measures nothing.
type Stopwatch struct {
	trace *trace.Trace
	begin time.Time
}

// Stopwatch begins to measure a step.
func (l *Log) Stopwatch() Stopwatch {
	if t := l.Traces.Running(); t != nil {
		return Stopwatch{t, time.Now()}
	}
	return Stopwatch{}
}

// Note records a step that some entries have just completed.
func (w Stopwatch) Note(kind trace.Kind, peer raft.ServerID, entries []*raft.Log) {
	if w.trace != nil && len(entries) > 0 {
		w.trace.Add(trace.Span{Kind: kind, Peer: string(peer), First: entries[0].Index, Last: entries[len(entries)-1].Index, Begin: w.begin})
	}
}

// noteSync records a sync that has made the log durable up to an index.
func (w Stopwatch) noteSync(last uint64) {
	if w.trace != nil {
		w.trace.Add(trace.Span{Kind: trace.Sync, Last: last, Begin: w.begin})
	}
}

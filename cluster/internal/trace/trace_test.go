package trace

import (
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestReportHasOnlyTheStepsOfItsEntry(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var r Recorder
		r.Start([]byte("k"))
		trace, arrived := r.Running(), time.Now()
		step := func(kind Kind, peer string, first, last uint64) {
			begin := time.Now()
			time.Sleep(time.Millisecond)
			trace.Add(Span{Kind: kind, Peer: peer, First: first, Last: last, Begin: begin})
		}
		step(Sync, "", 0, 6) // began before the entry was written
		step(Append, "", 7, 7)
		step(Replicate, "n3", 5, 6)
		step(Replicate, "n2", 6, 8)
		step(Sync, "", 0, 7)
		if got := trace.Report(); got.Index != 0 || got.Steps != nil {
			t.Errorf("before the write was seen: %+v", got)
		}
		trace.Found(Write{Index: 7, Arrived: arrived, Evaluated: arrived.Add(time.Millisecond), Applied: time.Now()})
		trace.Found(Write{Index: 9})
		step(Sync, "", 0, 9)
		want := []Step{
			{Kind: Queue, EndUS: 1000}, {Kind: Append, BeginUS: 1000, EndUS: 2000},
			{Kind: Replicate, Node: "n2", BeginUS: 3000, EndUS: 4000}, {Kind: Sync, BeginUS: 4000, EndUS: 5000},
		}
		if got := trace.Report(); got.Index != 7 || got.AppliedUS != 5000 || !slices.Equal(got.Steps, want) {
			t.Errorf("got %+v, want the steps %+v", got, want)
		}
	})
}

func TestForgottenTraceEndsButSparesTheNextOne(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var r Recorder
		r.Start([]byte("first"))
		time.Sleep(Lifetime / 2)
		r.Start([]byte("second"))
		time.Sleep(Lifetime - time.Second)
		if r.Running() == nil {
			t.Error("the end of the first trace has ended the second")
		}
		time.Sleep(2 * time.Second)
		if r.Running() != nil {
			t.Error("the second trace still runs")
		}
	})
}

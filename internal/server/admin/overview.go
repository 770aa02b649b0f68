package admin

import (
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/server/admin/timeline"
)

// overview answers RAFTCASK OVERVIEW [after-ms] from this node's memory. It asks no other node.
func (s *Commands) overview(_ context.Context, args [][]byte) (any, error) {
	after, ok := int64(0), true
	switch {
	case len(args) > 1:
		return nil, errArgs
	case len(args) == 1:
		after, ok = command.ParseInt(args[0])
	}
	if !ok || after < 0 {
		return nil, errors.New("the time must be a number of milliseconds since 1970")
	}
	now := time.Now()
	o := overview{Overview: s.Timeline.Overview(now, after), Findings: []doctor.Finding{}}
	if o.At != 0 {
		// The reports were collected at an earlier time, so Asked stays zero.
		o.Findings = doctor.Check(doctor.Answer{Members: o.Cluster, Answered: now}).Findings
	}
	return o, nil
}

// overview adds what "raftcask doctor" finds in the same reports.
type overview struct {
	timeline.Overview
	Findings []doctor.Finding `json:"findings"`
}

// maxTracedKeyBytes keeps the messages of a trace small.
const maxTracedKeyBytes = 1024

// trace answers RAFTCASK TRACE START key, and RAFTCASK TRACE END key.
func (s *Commands) trace(ctx context.Context, args [][]byte) (any, error) {
	switch key := args[1]; {
	case len(key) > maxTracedKeyBytes:
		return nil, errors.New("the key of a trace may have 1024 bytes at most")
	case keyspace.Reserved(key):
		return nil, errors.New("the key of a trace must not be a hidden one")
	case command.IsWord(args[0], "START"):
		return struct{}{}, changeError(s.Node.StartTrace(ctx, key))
	case command.IsWord(args[0], "END"):
		report, err := s.Node.EndTrace(ctx, key)
		return report, changeError(err)
	}
	return nil, errors.New("syntax error: RAFTCASK TRACE takes START or END, and a key")
}

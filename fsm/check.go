package fsm

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// CheckRequest refuses entries that raft or the engine could not handle. Without this check, raft
// v1.7.3 would store an invalid configuration, and panic over it, now and at each later start.
func CheckRequest(req *raft.AppendEntriesRequest) error {
	index, term := req.PrevLogEntry, max(req.PrevLogTerm, 1)
	for _, log := range req.Entries {
		index++
		switch {
		case log == nil:
			return fmt.Errorf("fsm: entry %d is missing", index)
		case log.Index != index:
			return fmt.Errorf("fsm: entry %d comes in the place of entry %d", log.Index, index)
		case log.Term < term || log.Term > req.Term:
			return fmt.Errorf("fsm: entry %d is of term %d, the one before it of term %d, and the leader of term %d", index, log.Term, term, req.Term)
		}
		term = log.Term
		if err := checkEntry(log); err != nil {
			return err
		}
	}
	return nil
}

func checkEntry(log *raft.Log) error {
	switch log.Type {
	case raft.LogConfiguration:
		if err := CheckConfiguration(log.Data); err != nil {
			return fmt.Errorf("fsm: entry %d: %w", log.Index, err)
		}
	case raft.LogCommand, raft.LogNoop, raft.LogBarrier:
	case logSnapshotEnd: // CheckEntries has a better error for it
		return nil
	default:
		return fmt.Errorf("fsm: entry %d is of type %d, which no node writes", log.Index, log.Type)
	}
	e := engine.Entry{Index: log.Index, Kind: engine.Kind(log.Type), Data: log.Data, Ext: log.Extensions}
	if err := e.Check(); err != nil {
		return fmt.Errorf("fsm: %w", err)
	}
	return nil
}

// CheckConfiguration returns an error if raft could not use an encoded configuration.
func CheckConfiguration(data []byte) error {
	conf, err := DecodeConfiguration(data)
	if err != nil {
		return err
	}
	known, voters := map[raft.ServerID]bool{}, 0
	for _, s := range conf.Servers {
		if s.ID == "" || s.Address == "" || known[s.ID] {
			return fmt.Errorf("a node in the configuration has no name or no address, or is listed twice: %+v", conf.Servers)
		}
		known[s.ID] = true
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	if voters == 0 {
		return fmt.Errorf("nobody votes in the configuration: %+v", conf.Servers)
	}
	return nil
}

// DecodeConfiguration is raft's function of that name, but returns an error instead of panicking.
func DecodeConfiguration(data []byte) (conf raft.Configuration, err error) {
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%v", reason)
		}
	}()
	return raft.DecodeConfiguration(data), nil
}

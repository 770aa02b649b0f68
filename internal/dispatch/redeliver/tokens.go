package redeliver

import (
	"bytes"
	"cmp"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/data/delivery"
)

// NewTokens returns the index of the tokens in the records that s sweeps. term returns the term in
// which the node leads, or 0.
func (s *Sweeper) NewTokens(term func() uint64) *delivery.Tokens {
	return delivery.NewTokens(delivery.TokensConfig{Term: term, Stored: s.visitSmall, IsJob: s.Tracker.IsJob})
}

// visitSmall is delivery.TokensConfig.Stored. It uses no state of Run.
func (s *Sweeper) visitSmall(visit func(delivery.ID, *delivery.Record)) (listed bool) {
	records := s.list()
	ids := slices.SortedFunc(maps.Keys(records), func(a, b delivery.ID) int {
		return cmp.Or(cmp.Compare(records[a].popped, records[b].popped), bytes.Compare(a[:], b[:]))
	})
	for _, id := range ids {
		if records[id].bytes > delivery.MaxTokenRecordBytes {
			continue
		}
		value, _, _, _ := s.Store().Get(id.Key()) // pushBack reports a record that is damaged
		if record, err := delivery.ParseRecord(value); err == nil {
			visit(id, &record)
		}
	}
	return records != nil
}

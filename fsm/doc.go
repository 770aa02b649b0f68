// Package fsm lets hashicorp/raft use an engine.Store as its log, its state machine and its
// snapshot store.
//
//	store, err := engine.Open(dir, &engine.Options{Replicated: true})
//	machine := fsm.New(store, logger)
//	logs := fsm.NewLogStore(store)
//	raft.NewRaft(conf, machine, logs, stable, fsm.NewSnapshotStore(logs), transport)
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Raft's log is the store's own log, so an entry is written to disk only once (LogStore.StoreLogs).
// ApplyBatch only changes the index in memory, and a snapshot is a list of existing files.
//
// raft must run with NoSnapshotRestoreOnStart, because an opened store already has everything that
// it had applied. If raft applies entries again, the state machine skips them.
//
// raft's main goroutine calls StoreLogs and DeleteRange. Its FSM goroutine calls ApplyBatch and
// Restore, and its replicators call GetLog and Open. The package starts no goroutine.
package fsm

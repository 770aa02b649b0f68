// Package diskfault simulates faults of a machine while a node runs. A chosen operation of the disk
// can be slow, hang, fail, flip a bit, or kill the process. A power cut takes what was not synced.
// The clock can jump. The integration tests build a binary with the tag "faults", in which vfs.OS
// returns the disk of this package. The product does not contain this package; a test checks that.
//
//	the node                                       the test
//	m, err := diskfault.Start(vfs.OS(), settings)     err := diskfault.Send(socket, diskfault.Request{Add: []diskfault.Rule{{…}}})
//	vfs.ReplaceOS(m.Disk())                        …SIGKILL…
//	now := m.Now()                                 loss, err := diskfault.Cut(dir, rng, 0.5)
//
// # What is covered
//
// Everything that goes through package vfs: segments, hints, the manifest, staged snapshots, the
// node's identity and list of peers, and their directories. Not covered: raft.db (term and vote),
// because BoltDB accesses that file directly. A power cut would take nothing from raft.db anyway,
// because BoltDB syncs before it answers. The engine gets no memory maps, so that each read goes
// through this package.
//
// # A power cut
//
// To simulate a power cut, the test kills the process and calls Cut, which undoes changes that were
// not synced. For this purpose, the recorder (recorder.go) notes how to undo each change, and drops
// the note when a sync makes the change durable. If the test does not call Cut, the notes stay for
// the next process, because a later power cut may still take these changes.
//
// # Goroutines
//
// Start starts one goroutine, which serves the control socket until the process ends.
package diskfault

import (
	"encoding/json"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Settings of a machine, given to the process by its environment.
type Settings struct {
	Socket string // path of the unix socket that takes requests
	// Dir is where the recorder keeps its notes. It must be on the same file system as the data,
	// and used by this node alone.
	Dir   string
	Rules []Rule        // in force from the start
	Clock time.Duration // how far the clock is ahead when the process starts
}

// Variables of the environment that hold the Settings: the rules as a JSON list, the clock as a
// duration such as 1h30m.
const (
	EnvSocket = "RAFTCASK_FAULTS_SOCKET"
	EnvDir    = "RAFTCASK_FAULTS_DIR"
	EnvRules  = "RAFTCASK_FAULTS_RULES"
	EnvClock  = "RAFTCASK_FAULTS_CLOCK"
)

// FromEnv reads the Settings. ok is false if the environment has none.
func FromEnv(getenv func(string) string) (s Settings, ok bool, err error) {
	s = Settings{Socket: getenv(EnvSocket), Dir: getenv(EnvDir)}
	if s.Socket == "" {
		return s, false, nil
	}
	if text := getenv(EnvRules); text != "" {
		if err := json.Unmarshal([]byte(text), &s.Rules); err != nil {
			return s, false, fmt.Errorf("%s: %w", EnvRules, err)
		}
	}
	if text := getenv(EnvClock); text != "" {
		if s.Clock, err = time.ParseDuration(text); err != nil {
			return s, false, fmt.Errorf("%s: %w", EnvClock, err)
		}
	}
	return s, true, nil
}

// Machine is a machine with faults.
type Machine struct {
	disk  *simdisk.Faulty
	rules ruleSet
	skew  atomic.Int64 // nanoseconds added to the clock
}

// Start wraps the disk, and answers requests until the process ends.
func Start(disk vfs.FS, s Settings) (*Machine, error) {
	m := &Machine{}
	m.skew.Store(int64(s.Clock))
	if err := m.rules.add(s.Rules); err != nil {
		return nil, err
	}
	recorder, err := newRecorder(disk, s.Dir)
	if err != nil {
		return nil, err
	}
	m.disk = simdisk.NewFaulty(recorder, m.rules.strike)
	listener, err := net.Listen("unix", s.Socket)
	if err != nil {
		return nil, err
	}
	go m.serve(listener)
	return m, nil
}

// Disk returns the file system with its faults.
func (m *Machine) Disk() vfs.FS { return m.disk }

// Now returns the time of the machine's clock.
func (m *Machine) Now() time.Time { return time.Now().Add(time.Duration(m.skew.Load())) }

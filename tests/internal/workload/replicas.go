package workload

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// replicaDigest is what RAFTCASK DIGEST answers: a sum over all keys, values, versions and expiries
// at an applied entry.
type replicaDigest struct {
	AppliedIndex uint64 `json:"applied_index"`
	AppliedTerm  uint64 `json:"applied_term"`
	Keys         int    `json:"keys"`
	Sum          string `json:"sum"`
}

func (f *Traffic) digestOf(addr string) (d replicaDigest, err error) {
	reply, _ := Ask(f.dial, addr, harness.ReplyTimeout, "RAFTCASK", "DIGEST")
	text, ok := reply.(string)
	if !ok {
		return d, fmt.Errorf("RAFTCASK DIGEST at %s: %v", addr, reply)
	}
	err = json.Unmarshal([]byte(text), &d)
	return d, err
}

// compareDigests reports whether all replicas have applied the same entry, and if so, how their
// contents differ.
func compareDigests(byNode map[string]replicaDigest) (atOneEntry bool, err error) {
	var first replicaDigest
	for _, d := range byNode {
		first = d
	}
	for _, d := range byNode {
		if d.AppliedIndex != first.AppliedIndex {
			return false, nil
		}
	}
	for _, d := range byNode {
		if d != first {
			return true, fmt.Errorf("the replicas have diverged at entry %d: %+v", d.AppliedIndex, byNode)
		}
	}
	return true, nil
}

// compareReplicas waits until all nodes have applied the same entry, and compares what they hold.
// The caller must have stopped the traffic.
func (f *Traffic) compareReplicas() error {
	f.t.Helper()
	var verdict error
	harness.Eventually(f.t, 2*time.Minute, "all nodes at one applied entry", func() error {
		byNode := make(map[string]replicaDigest)
		for _, addr := range f.addrs {
			d, err := f.digestOf(addr)
			if err != nil {
				return err
			}
			byNode[addr] = d
		}
		same, err := compareDigests(byNode)
		if !same {
			return fmt.Errorf("%+v", byNode)
		}
		verdict = err
		return nil
	})
	return verdict
}

// electionWon is what raft logs at the moment when a node becomes leader, at the debug level.
var electionWon = regexp.MustCompile(`msg="election won" .*\bterm=(\d+)`)

// LeaderPerTerm counts the terms in which a node won an election, according to the logs. It returns
// an error if two elections were won in one term. That is wrong even if one node won both, because
// it must have forgotten its vote in between.
func LeaderPerTerm(logs map[string]string) (terms int, err error) {
	won := make(map[uint64]string)
	for node, text := range logs {
		for _, match := range electionWon.FindAllStringSubmatch(text, -1) {
			term, err := strconv.ParseUint(match[1], 10, 64)
			if err != nil {
				return 0, fmt.Errorf("%s: %q: %w", node, match[0], err)
			}
			if other, twice := won[term]; twice {
				return 0, fmt.Errorf("two leaders in term %d: %s and %s", term, other, node)
			}
			won[term] = node
		}
	}
	if len(won) == 0 {
		return 0, fmt.Errorf("no node logged that it won an election")
	}
	return len(won), nil
}

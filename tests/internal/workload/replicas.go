package workload

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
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
	reply, _ := AskAs(f.operator, f.dial, addr, harness.ReplyTimeout, "RAFTCASK", "DIGEST")
	text, ok := reply.(string)
	if !ok {
		return d, fmt.Errorf("RAFTCASK DIGEST at %s: %v", addr, reply)
	}
	err = json.Unmarshal([]byte(text), &d)
	return d, err
}

// digestsSeen has the digests that the nodes have shown, by entry and by node.
type digestsSeen map[uint64]map[string]replicaDigest

// add takes a digest of each node. It reports whether there is an entry that all nodes have shown,
// now or earlier, and if so, how their contents differ there.
func (seen digestsSeen) add(byNode map[string]replicaDigest) (atOneEntry bool, err error) {
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		d := byNode[node]
		if seen[d.AppliedIndex] == nil {
			seen[d.AppliedIndex] = map[string]replicaDigest{}
		}
		shown := seen[d.AppliedIndex]
		shown[node] = d
		if len(shown) < len(byNode) {
			continue
		}
		for _, other := range shown {
			if other != d {
				return true, fmt.Errorf("the replicas have diverged at entry %d: %+v", d.AppliedIndex, shown)
			}
		}
		return true, nil
	}
	return false, nil
}

// compareReplicas waits until all nodes have shown the same entry, and compares what they held
// there. The caller must have stopped the traffic. The log still grows while any lease exists, so a
// distant node may never be at the leader's entry at the same moment.
func (f *Traffic) compareReplicas() error {
	f.t.Helper()
	var verdict error
	seen := digestsSeen{}
	harness.Eventually(f.t, 2*time.Minute, "all nodes at one applied entry", func() error {
		byNode := make(map[string]replicaDigest)
		for _, addr := range f.addrs {
			d, err := f.digestOf(addr)
			if err != nil {
				return err
			}
			byNode[addr] = d
		}
		same, err := seen.add(byNode)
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

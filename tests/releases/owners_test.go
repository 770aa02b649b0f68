package releases

import (
	"encoding/json"
	"os/exec"
	"syscall"
	"testing"
)

// owners describes a prefix to which two clusters have backed up: its owner, and a restored copy,
// which came last. In each of them, the key "role" says which one it is.
type owners struct {
	Copy string // the id of that cluster
}

const ownedURL = "s3://backups/owned"

func (s *stored) storeOwners(t *testing.T, p program, home string) {
	command := p.withBucket(t, home)
	backUp := func(n *node, role string, flags ...string) {
		must(t, n.client(t).Set(t.Context(), "role", role, 0).Err())
		must(t, command(append([]string{"backup", ownedURL, "--addr", n.resp}, flags...)...).Run())
	}
	owner := newNodes(t, t.TempDir(), 1)[0]
	p.serve(t, []*node{owner}, "--bootstrap-expect", "1")
	backUp(owner, "original")
	staging := p.restoreFromBucket(t, command, ownedURL)
	backUp(staging, "successor")
	backUp(owner, "owner", "--owner", p.clusterID(t, owner))
	backUp(staging, "copy")
	s.Owners = &owners{Copy: p.clusterID(t, staging)}
	owner.stop(t, syscall.SIGTERM)
	staging.stop(t, syscall.SIGTERM)
}

func (p program) clusterID(t *testing.T, n *node) string {
	var status struct {
		ID string `json:"cluster_id"`
	}
	must(t, json.Unmarshal([]byte(p.run(t, "cluster", "status", "--output", "json", "--addr", n.resp)), &status))
	return status.ID
}

// restoreFromBucket returns a node that serves the backup. command is a result of withBucket.
func (p program) restoreFromBucket(t *testing.T, command func(...string) *exec.Cmd, url string, flags ...string) *node {
	nodes := newNodes(t, t.TempDir(), 1)
	must(t, command(append([]string{"restore", url, nodes[0].dir, "--id", "n1"}, flags...)...).Run())
	p.serve(t, nodes)
	return nodes[0]
}

func TestBucketsKeepTheirOwner(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.Owners == nil {
			t.Skip("this release's buckets have no owners")
		}
		command := p.withBucket(t, home)
		for url, role := range map[string]string{ownedURL: "owner", ownedURL + "/" + want.Owners.Copy: "copy"} {
			if got := p.restoreFromBucket(t, command, url).client(t).Get(t.Context(), "role"); got.Val() != role {
				t.Errorf("after a restore of %s: %v, want %q", url, got, role)
			}
		}
	})
}

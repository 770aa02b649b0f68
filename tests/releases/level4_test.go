package releases

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// levelFour is what a release with feature level 4 stores beside that of level 3. The main cluster
// has the record of a quiet watch. An import shuts etcd's API, so the rest is in a second cluster:
// a founder without a vote, a preferred zone, an unfinished import, and a slow lease clock.
type levelFour struct {
	Addresses []string // peer and gossip address of each node of the second cluster
	Lease     string   // of the second cluster
}

const (
	// zonedDir holds the second cluster.
	zonedDir      = "zoned"
	zonedNodes    = 4
	preferredZone = "n2"
	// The import has copied the keys of importBase, and the events of the two revisions from there.
	importBase  = 50
	importLease = 77
	// quietKey has one event before compactedAt.
	quietKey = "/changed"
)

func (s *stored) storeLevelFour(t *testing.T, p program, n *node, home string) {
	first := mvcc.KeyValue{Key: []byte(quietKey), Value: []byte("version 1"), Create: 2, Mod: 2, Version: 1}
	quiet := mvcc.Quiets{{From: first.Mod, Through: first.Mod, First: []mvcc.KeyValue{first}}}
	name := mvcc.NameWatch(mvcc.Span{Key: first.Key}, false, false)
	request(t, n, &mvcc.Request{Verb: mvcc.NoteQuiet, KVs: []mvcc.KeyValue{quiet.Item(name)}})
	wantQuietWatch(t, n)
	s.LevelFour = p.writeZonedCluster(t, home)
}

func (p program) writeZonedCluster(t *testing.T, home string) *levelFour {
	four := new(levelFour)
	nodes := newZonedNodes(t, home)
	p.serve(t, nodes, "--bootstrap-expect", fmt.Sprint(zonedNodes), "--voters", "3")
	eventually(t, func() error {
		_, _, err := p.try(t, "cluster", "prefer", "--addr", nodes[0].resp, preferredZone)
		return err
	})
	beginFollowing(t, nodes[0])
	four.Lease = replyTo(t, nodes[0].client(t), fmt.Sprint("LEASE GRANT ", leaseTime.Milliseconds()))
	p.wantLeader(t, nodes[0], preferredZone)
	for _, n := range nodes {
		slowDownSyncs(t, n)
	}
	c := nodes[1].client(t)
	eventually(t, func() error { // a lease clock that rests makes too few commits to learn their time
		return errors.Join(ask(t, c, "LEASE RENEW "+four.Lease).Err(), wantSlowLeaseClock(nodes[1]))
	})
	for _, n := range nodes {
		n.stop(t, syscall.SIGKILL)
		four.Addresses = append(four.Addresses, n.peer, n.gossip)
	}
	must(t, wantSlowLeaseClock(nodes[1]))
	return four
}

// newZonedNodes returns the nodes of the second cluster. Each is in a zone of its own name.
func newZonedNodes(t *testing.T, home string) []*node {
	nodes := newNodes(t, filepath.Join(home, zonedDir), zonedNodes)
	for _, n := range nodes {
		n.flags = []string{"--zone", filepath.Base(n.dir)}
	}
	return nodes
}

// request sends what the program's own parts send, such as "raftcask import".
func request(t *testing.T, n *node, r *mvcc.Request) *mvcc.Result {
	t.Helper()
	var args []any
	for _, arg := range command.EtcdArgs(r) {
		args = append(args, arg)
	}
	reply, err := n.client(t).Do(t.Context(), args...).Text()
	must(t, err)
	result, err := mvcc.DecodeResult([]byte(reply))
	must(t, err)
	return result
}

func beginFollowing(t *testing.T, n *node) {
	const id = 1
	for more := true; more; {
		more = request(t, n, &mvcc.Request{Verb: mvcc.BeginImport, Import: id}).More
	}
	request(t, n, &mvcc.Request{Verb: mvcc.ImportBase, Import: id, Revision: importBase, KVs: []mvcc.KeyValue{
		{Key: []byte("leased"), Value: []byte("held"), Create: 3, Mod: 4, Version: 2, Lease: importLease},
	}})
	request(t, n, &mvcc.Request{Verb: mvcc.ImportEvents, Import: id, KVs: []mvcc.KeyValue{
		{Key: []byte("moved"), Value: []byte("old"), Create: importBase, Mod: importBase, Version: 1},
		{Key: []byte("moved"), Value: []byte("new"), Create: importBase, Mod: importBase + 1, Version: 2},
	}})
}

// slowDownSyncs delays each sync of a node's log, until the node ends. It needs strace, so only
// the recording of a release may use it.
func slowDownSyncs(t *testing.T, n *node) {
	tracer := exec.CommandContext(t.Context(), "strace", "-f", "-o", os.DevNull, "-p", fmt.Sprint(n.process.PID()),
		"-e", "trace=fdatasync", "-e", "inject=fdatasync:delay_enter=300ms")
	must(t, tracer.Start())
	t.Cleanup(func() { _ = tracer.Wait() }) // a signal is no success
}

func wantSlowLeaseClock(n *node) error {
	clock, err := leaseClockOf(n)
	if clock.Commit == 0 {
		return errors.Join(errors.New("the lease clock is not slow"), err)
	}
	return nil
}

// wantLeader waits until the node with a name leads, because its zone is preferred.
func (p program) wantLeader(t *testing.T, n *node, name string) {
	t.Helper()
	eventually(t, func() error {
		var status struct {
			Leader        string
			PreferredZone string `json:"preferred_zone"`
		}
		out, _, _ := p.try(t, "cluster", "status", "--addr", n.resp, "--output", "json")
		err := json.Unmarshal([]byte(out), &status)
		if status.PreferredZone != name || status.Leader != name {
			return errors.Join(fmt.Errorf("the status is %+v", status), err)
		}
		return nil
	})
}

// wantQuietWatch resumes a watch before the history. It is only for the cluster itself.
func wantQuietWatch(t *testing.T, n *node) {
	t.Helper()
	create := fmt.Sprintf(`{"create_request":{"key":%q,"start_revision":%d}}`, encoded(quietKey), compactedAt-1)
	call, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.etcd+"/v3/watch", strings.NewReader(create))
	must(t, err)
	response, err := (&http.Client{Timeout: waitTimeout}).Do(call)
	must(t, err)
	defer response.Body.Close()
	var seen strings.Builder
	answers := json.NewDecoder(io.TeeReader(response.Body, &seen))
	for range 2 { // the first one only confirms the watch
		must(t, answers.Decode(new(any)))
	}
	if !strings.Contains(seen.String(), encoded("version 1")) {
		t.Errorf("a quiet watch does not resume across the compaction: %s", &seen)
	}
}

func TestZonesAndUnfinishedImportsOpenWhole(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelFour == nil {
			return
		}
		nodes := newZonedNodes(t, home)
		moveAddresses(t, nodes, want.LevelFour.Addresses)
		p.serve(t, nodes, "--voters", "3")
		n := nodes[0]
		if time.Now().UnixMilli() < want.LevelOne.Ends { // after that, the lease may have ended
			must(t, ask(t, n.client(t), "LEASE RENEW "+want.LevelFour.Lease).Err())
		}
		finishFollowing(t, n)
		p.wantLeader(t, n, preferredZone)
	})
}

func finishFollowing(t *testing.T, n *node) {
	const id, last = 2, importBase + 1
	found := request(t, n, &mvcc.Request{Verb: mvcc.ResumeImport, Import: id})
	progress, err := mvcc.DecodeProgress(found.Next)
	if err != nil || progress.Base != importBase || progress.Next != (mvcc.Place{Revision: last, Number: 1}) {
		t.Fatalf("the import goes on at %+v, %v", progress, err)
	}
	request(t, n, &mvcc.Request{Verb: mvcc.ImportLeases, Import: id, Then: []mvcc.Request{{Verb: mvcc.Grant, Lease: importLease, TTL: 3600}}})
	request(t, n, &mvcc.Request{Verb: mvcc.EndImport, Import: id, Revision: last})
	for revision, value := range map[int]string{importBase: "old", last: "new"} {
		keys := etcdKeys(t, n, fmt.Sprint(revision))
		if !strings.Contains(keys, "value:"+encoded(value)) || !strings.Contains(keys, fmt.Sprint("lease:", importLease)) {
			t.Errorf("at revision %d, the imported keys are %s", revision, keys)
		}
	}
}

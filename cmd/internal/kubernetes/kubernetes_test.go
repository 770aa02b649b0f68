package kubernetes

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// world is an API server and a cluster. tests/kubernetes/kubelets has the real ones.
type world struct {
	objects map[string]string // JSON, by kind and name
	members cluster.Members
	changes []string

	announced time.Time
}

func (w *world) announce(context.Context, string) error {
	w.announced = time.Now()
	return nil
}

func (w *world) api() *api { return &api{client: &http.Client{Transport: w}, url: "https://api.test"} }

func (w *world) RoundTrip(r *http.Request) (*http.Response, error) {
	answer, key := httptest.NewRecorder(), path.Base(path.Dir(r.URL.Path))+"/"+path.Base(r.URL.Path)
	if r.Method == http.MethodDelete {
		w.changes = append(w.changes, "delete "+path.Base(key))
		delete(w.objects, key)
	} else if w.objects[key] == "" {
		answer.WriteHeader(http.StatusNotFound)
	}
	_, err := answer.WriteString(w.objects[key])
	return answer.Result(), err
}

func (w *world) ask(_ context.Context, args ...any) (any, error) {
	if args[1] == "REMOVE" {
		if w.announced.IsZero() || time.Since(w.announced) < serviceLag {
			w.changes = append(w.changes, "refuse clients")
		}
		w.changes = append(w.changes, "remove "+datadir.NameOf(args[2].(string)))
		w.members.Members = slices.DeleteFunc(w.members.Members, func(m cluster.Status) bool { return m.RaftID == args[2] })
		return "{}", nil
	}
	text, err := json.Marshal(w.members)
	return string(text), err
}

func TestShrinkDeletesOnlyClaimsThatTheClusterDoesNotNeed(t *testing.T) {
	const both = "remove db-3, remove db-4, delete data-db-3, delete data-db-4"
	for name, c := range map[string]struct {
		pods          int
		change        func(m *cluster.Members)
		want, refusal string
	}{
		"five to three":   {5, func(*cluster.Members) {}, both, ""},
		"the leader goes": {5, func(m *cluster.Members) { m.Members[3].Role = cluster.RoleLeader }, "remove db-4, remove db-3, delete data-db-3, delete data-db-4", ""},
		"scaled by hand":  {3, func(*cluster.Members) {}, both, ""},
		"never joined":    {5, func(m *cluster.Members) { m.Members = m.Members[1:3] }, "delete data-db-3, delete data-db-4", ""},
		"not its pods":    {3, func(m *cluster.Members) { m.Members[3].ID, m.Members[4].ID = "7", "db-1-4" }, "", ""},
		"down, same size": {3, func(m *cluster.Members) { m.Writes = false }, "", ""},
		"down":            {5, func(m *cluster.Members) { m.Writes, m.Summary = false, "no leader" }, "", "no leader"},
		"one stays down":  {5, func(m *cluster.Members) { m.Members[1].Ready = false }, "", "db-1 is to stay"},
		"other cluster":   {5, func(m *cluster.Members) { m.Members[4].ClusterID = "other" }, "", "another cluster"},
		"last copy":       {5, func(m *cluster.Members) { m.Members[4].Disk = &cluster.DiskState{Fault: datadir.LastCopy} }, "", "last copy"},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				w := &world{objects: map[string]string{"statefulsets/db": fmt.Sprintf(`{"spec": {"replicas": %d}}`, c.pods)}}
				w.members.Writes = true
				for i := range 5 {
					id := fmt.Sprint("db-", i)
					w.members.Members = append(w.members.Members, cluster.Status{ID: id, RaftID: id + "~x", Vote: cluster.Voter, Ready: true})
				}
				c.change(&w.members)
				err := (&shrinker{api: w.api(), ask: w.ask, announce: w.announce, out: io.Discard, name: "db", replicas: 3}).run(t.Context())
				if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
					t.Errorf("got %v, want %q", err, c.refusal)
				}
				if got := strings.Join(w.changes, ", "); got != c.want {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestOnlyAClaimThatNobodyHasUsedIsNew(t *testing.T) {
	now := time.Date(2026, 3, 14, 12, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		claim, status string
		want          bool
	}{
		{"10:59:59", `"state": {"waiting": {}}`, true},
		{"11:30:00", `"state": {"running": {"startedAt": "2026-03-14T11:59:59Z"}}`, true},
		{"10:59:00", `"state": {"waiting": {}}`, false},
		{"11:00:00", `"state": {"running": {"startedAt": "2026-03-14T11:00:09Z"}}`, false},
		{"11:00:00", `"state": {"terminated": {}}`, false},
		{"11:00:00", `"lastState": {"terminated": {}}`, false},
	} {
		w := &world{objects: map[string]string{
			"persistentvolumeclaims/data-db-0": `{"metadata": {"creationTimestamp": "2026-03-14T` + c.claim + `Z"}}`,
			"pods/db-0":                        `{"metadata": {"creationTimestamp": "2026-03-14T11:00:00Z"}, "status": {"containerStatuses": [{"name": "raftcask", ` + c.status + `}]}}`,
		}}
		if got, err := isNewClaim(t.Context(), w.api(), "db-0", now); got != c.want || err != nil {
			t.Errorf("a claim of %s, and %s: %t, %v", c.claim, c.status, got, err)
		}
	}
}

func TestStopNeverTakesTheClaimsAlong(t *testing.T) {
	for policy, stops := range map[string]bool{"Retain": true, "Delete": false} {
		vtime.Test(t, func(t *testing.T) {
			w := &world{objects: map[string]string{"statefulsets/db": `{"spec": {"persistentVolumeClaimRetentionPolicy": {"whenDeleted": "` + policy + `"}}}`}}
			if err := stop(t.Context(), w.api(), "db"); (err == nil) != stops || (len(w.objects) == 0) != stops {
				t.Errorf("with %s: %v, and %v", policy, err, w.changes)
			}
		})
	}
}

func TestSetAsideKeepsTheOldDataAndSparesARunningNode(t *testing.T) {
	t.Chdir(t.TempDir())
	node, err := datadir.Lock(vfs.OS(), "data")
	if err = errors.Join(err, os.Mkdir("data/old", 0o700), os.MkdirAll("restored/new", 0o700)); err != nil {
		t.Fatal(err)
	}
	if setAside("data", "aside", []string{"restored"}) == nil {
		t.Fatal("the directory of a running node was moved")
	}
	node.Close()
	if setAside("data", "aside", []string{"missing"}) == nil {
		t.Fatal("the directory was moved for nothing")
	}
	if err := errors.Join(setAside("data", "aside", []string{"restored"}), setAside("none", "aside-2", nil)); err != nil {
		t.Fatal(err)
	}
	if got, _ := filepath.Glob("*/[a-z]*"); !slices.Equal(got, []string{"aside/old", "data/new"}) {
		t.Errorf("the files are %v", got)
	}
}

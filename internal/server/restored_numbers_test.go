package server

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// withEtcdAndConsul also sets the clocks, because virtual time begins in the year 2000.
func withEtcdAndConsul(cfg *Config) {
	cfg.Engine.Now = func() time.Time { return time.Now().Add(27 * 365 * 24 * time.Hour) }
	cfg.Etcd.Bind, cfg.HTTPAPI = strings.Replace(cfg.Resp.Bind, ":7379", ":2379", 1), "open"
}

// web sends a request until it succeeds, and decodes the first JSON value of the answer.
func (m *rackMachine) web(method, portAndPath, body string, answer any) (header http.Header) {
	m.rack.t.Helper()
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return m.rack.client.Dial(ctx, addr) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 20 * time.Second}
	m.rack.await(portAndPath, func() bool {
		request, _ := http.NewRequestWithContext(m.rack.t.Context(), method, fmt.Sprintf("http://%s:%s", m.ip, portAndPath), strings.NewReader(body))
		response, err := client.Do(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()
		header = response.Header
		return response.StatusCode == http.StatusOK && json.NewDecoder(response.Body).Decode(answer) == nil
	})
	return header
}

// issueNumbers takes a lock and writes with each API. It returns the numbers that it has got.
func (r *rack) issueNumbers() map[string]int64 {
	r.t.Helper()
	m, db := r.leader(), r.sdks(1)[0]
	defer db.Close()
	l, err := lock.Acquire(r.t.Context(), db, "report", 10*time.Second)
	if err != nil || l.Release() != nil {
		r.t.Fatal("the lock: ", err)
	}
	var put struct {
		Header struct{ Revision json.Number }
	}
	m.web(http.MethodPost, "2379/v3/kv/put", `{"key":"aw=="}`, &put)
	m.web(http.MethodPut, "8379/v1/kv/config", rand.N(time.Hour).String(), new(bool))
	index := m.web(http.MethodGet, "8379/v1/kv/config", "", new(any)).Get("X-Consul-Index")
	numbers := map[string]int64{"token": l.Token()}
	for name, text := range map[string]string{"etcd": put.Header.Revision.String(), "Consul": index, "revision": m.do("GETREV config")} {
		if numbers[name], err = strconv.ParseInt(strings.TrimPrefix(text, ":"), 10, 64); err != nil {
			r.t.Fatal(name, err)
		}
	}
	return numbers
}

func (r *rack) wantHigherNumbers(before map[string]int64) map[string]int64 {
	r.t.Helper()
	after := r.issueNumbers()
	for name := range before {
		if after[name] <= before[name] {
			r.t.Errorf("%s: %d follows %d", name, after[name], before[name])
		}
	}
	return after
}

func (r *rack) snapshotVolumes() (snapshots []*simdisk.Mem) {
	for _, m := range r.machines {
		snapshots = append(snapshots, m.disk.KillClone())
	}
	return snapshots
}

func (r *rack) restoreVolumes(snapshots []*simdisk.Mem) {
	r.kill(r.machines...)
	for i, m := range r.machines {
		m.restore(snapshots[i].KillClone())
	}
}

func TestRestoredVolumesIssueNoNumberTwice(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprint(voters, " voters and a read replica"), func(t *testing.T) {
			withRack(t, voters, withEtcdAndConsul, func(r *rack) {
				r.addReplica(64 << 20)
				withoutEtcd := r.snapshotVolumes()
				numbers := r.issueNumbers()
				restore := func(snapshots []*simdisk.Mem) {
					for range 10 {
						numbers = r.wantHigherNumbers(numbers)
					}
					r.restoreVolumes(snapshots)
					r.start(r.machines...)
					r.awaitReady()
					numbers = r.wantHigherNumbers(numbers)
					time.Sleep(10 * time.Second)
					r.awaitReady()
					r.mustHave("first", "1")
				}
				original := r.snapshotVolumes()
				restore(original)
				skipped := r.snapshotVolumes()
				for _, snapshots := range [][]*simdisk.Mem{skipped, skipped, original, withoutEtcd} {
					restore(snapshots)
				}

				r.kill(r.machines...)
				r.start(r.machines...)
				r.awaitReady()
				if next := r.issueNumbers()["revision"]; next > numbers["revision"]+100 {
					t.Errorf("an ordinary restart skips from %d to %d", numbers["revision"], next)
				}
			})
		})
	}
}

func TestWatchersFromBeforeARestoreAreToldToStartAgain(t *testing.T) {
	t.Parallel()
	withRack(t, 3, withEtcdAndConsul, func(r *rack) {
		r.issueNumbers()
		time.Sleep(time.Second)
		snapshots := r.snapshotVolumes()
		lost := r.issueNumbers()
		r.restoreVolumes(snapshots)
		r.start(r.machines...)
		r.awaitWhole()
		for i := range 50 { // so that a log without a gap would have passed the cursor
			r.set("other", fmt.Sprint(i))
			r.leader().web(http.MethodPost, "2379/v3/kv/put", `{"key":"aw=="}`, new(any))
		}
		for _, m := range r.machines {
			if got := m.do(fmt.Sprint("CHANGES AFTER ", lost["revision"])); !strings.HasPrefix(got, "-TOOOLD") {
				t.Errorf("%s answers the cursor with %q", m.name, got)
			}
			index := m.web(http.MethodGet, fmt.Sprint("8379/v1/kv/config?wait=1m&index=", lost["Consul"]), "", new(any)).Get("X-Consul-Index")
			if index == fmt.Sprint(lost["Consul"]) {
				t.Errorf("%s tells a blocking query that nothing has changed", m.name)
			}
			var watch struct {
				Result struct{ Canceled bool }
			}
			conn := m.dialEtcdWatch(lost["etcd"] + 1)
			for decoder := json.NewDecoder(conn.Body); !watch.Result.Canceled; {
				if err := decoder.Decode(&watch); err != nil {
					t.Fatalf("%s does not cancel the watch of etcd's API: %v", m.name, err)
				}
			}
			conn.Body.Close()
		}
	})
}

func (m *rackMachine) dialEtcdWatch(from int64) *http.Response {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return m.rack.client.Dial(ctx, addr) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: 20 * time.Second}
	body := strings.NewReader(fmt.Sprintf(`{"create_request":{"key":"aw==","start_revision":%d}}`, from))
	request, _ := http.NewRequestWithContext(m.rack.t.Context(), http.MethodPost, fmt.Sprintf("http://%s:2379/v3/watch", m.ip), body)
	response, err := client.Do(request)
	if err != nil {
		m.rack.t.Fatal(err)
	}
	return response
}

// The node that was not restored has missed the lost writes, and knows nothing of the restore.
func TestLeaderThatWasNotRestoredIssuesNoNumberTwice(t *testing.T) {
	t.Parallel()
	withRack(t, 3, withEtcdAndConsul, func(r *rack) {
		roles, snapshots := r.roles(), r.snapshotVolumes()
		r.set("later", "1")
		time.Sleep(time.Second)
		kept := roles[1]
		r.kill(kept)
		for range 5 {
			r.issueNumbers()
		}
		lost, disk := r.issueNumbers(), kept.disk
		r.restoreVolumes(snapshots)
		kept.disk = disk
		r.start(r.machines...)
		r.awaitWhole()
		r.wantHigherNumbers(lost)
		r.mustHave("later", "1")
	})
}

// A copy would need room for the data twice, and the cluster would wait for it.
func TestRestoredVolumesServeWithoutACopyOfTheData(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		// A node that lacks an entry may miss the skip entry too, and then does need a copy.
		r.await("all nodes have the same log", func() bool {
			last := r.leader().node().Group().Store().LastIndex()
			return !slices.ContainsFunc(r.machines, func(m *rackMachine) bool { return m.node().Group().AppliedIndex() != last })
		})
		r.restoreVolumes(r.snapshotVolumes())
		r.start(r.machines...)
		r.awaitWhole()
		if log := r.log.String(); strings.Count(log, "skipped ahead") < 2 || strings.Contains(log, "adopted a snapshot") {
			t.Error("the nodes have not skipped by themselves")
		}
	})
}

func TestPowerCutsAfterARestoreLetNoNumberGoBack(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{1, 3} {
		t.Run(fmt.Sprint(voters, " voters"), func(t *testing.T) {
			withRack(t, voters, nil, func(r *rack) {
				snapshots := r.snapshotVolumes()
				revision := func() int64 {
					r.set("k", "v")
					n, _ := strconv.ParseInt(strings.TrimPrefix(r.leader().do("GETREV k"), ":"), 10, 64)
					return n
				}
				for range 20 {
					revision()
				}
				lost := revision()
				r.restoreVolumes(snapshots)

				var disks []*simdisk.Mem
				var syncs atomic.Int64
				cuts := make(chan []*simdisk.Mem, 1000)
				for _, m := range r.machines {
					disks = append(disks, m.disk)
					m.hook = func(op simdisk.Op) *simdisk.Fault {
						log := r.log.String()
						skipping := strings.Contains(log, "too few voters have a sound") && strings.Count(log, "skipped ahead") < voters
						if op.Kind != simdisk.OpSync || !skipping || syncs.Add(1)%int64(voters) != 0 {
							return nil
						}
						return &simdisk.Fault{Linger: func() {
							var cut []*simdisk.Mem
							for _, disk := range disks {
								cut = append(cut, disk.CrashClone(rand.New(rand.NewPCG(uint64(op.Seq), 0))))
							}
							cuts <- cut
						}}
					}
				}
				r.start(r.machines...)
				r.awaitWhole()
				if len(cuts) < 5 {
					t.Errorf("only %d power cuts", len(cuts))
				}
				for range len(cuts) {
					r.kill(r.machines...)
					for i, disk := range <-cuts {
						r.machines[i].disk, r.machines[i].hook = disk, nil
					}
					r.start(r.machines...)
					r.awaitWhole()
					if now := revision(); now <= lost {
						t.Fatalf("revision %d follows %d", now, lost)
					}
					r.mustHave("first", "1")
				}
			})
		})
	}
}

func TestHolderFromBeforeTheSnapshotsHandsOverAHigherToken(t *testing.T) {
	t.Parallel()
	withRack(t, 3, withEtcdAndConsul, func(r *rack) {
		db := r.sdks(1)[0]
		defer db.Close()
		holder, err := lock.Acquire(r.t.Context(), db, "report", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		snapshots := r.snapshotVolumes()
		r.leader().do("FLUSHALL")
		lost := r.issueNumbers()
		r.restoreVolumes(snapshots)
		r.start(r.machines...)
		r.awaitWhole()
		time.AfterFunc(500*time.Millisecond, func() { _ = holder.Release() })
		r.wantHigherNumbers(lost)
	})
}

// No leader can tell the node of the commit, because too few others run.
func TestNodeLearnsOfASkipFromOneThatHasSkipped(t *testing.T) {
	t.Parallel()
	withRack(t, 5, nil, func(r *rack) {
		r.restoreVolumes(r.snapshotVolumes())
		stored := make(chan *rackMachine, 100)
		for _, m := range r.machines {
			disk, once := m.disk, new(sync.Once)
			m.hook = func(op simdisk.Op) *simdisk.Fault {
				if op.Kind != simdisk.OpSync || !strings.HasSuffix(op.Name, ".seg") {
					return nil
				}
				if text, _ := vfs.ReadFile(disk, op.Name); strings.Contains(string(text), "raftcask-skip") {
					once.Do(func() { stored <- m })
					time.Sleep(10 * time.Millisecond)
				}
				return nil
			}
		}
		r.start(r.machines...)
		leader, late := <-stored, <-stored
		r.kill(late)
		r.set("k", "v")
		r.kill(r.machines...)
		skips := strings.Count(r.log.String(), "skipped ahead")
		r.start(leader, late)
		r.await("it has skipped", func() bool { return strings.Count(r.log.String(), "skipped ahead") > skips })
	})
}

package server

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/transport"
)

// accepts reports whether a node accepts exactly these secrets, and uses the first.
func (m *rackMachine) accepts(texts ...string) bool {
	var secrets []transport.Secret
	for _, text := range texts {
		secret, err := transport.ParseSecret(text)
		if err != nil {
			m.rack.t.Fatal(err)
		}
		secrets = append(secrets, secret)
	}
	var want transport.Credentials
	if err := want.Use(secrets, nil); err != nil {
		m.rack.t.Fatal(err)
	}
	s := m.server.Load()
	return s != nil && reflect.DeepEqual(s.secrets.GossipKeys(), want.GossipKeys())
}

func (f *filed) edit(secret string, machines ...*rackMachine) {
	for _, m := range machines {
		f.put(m, ".secret", secret)
	}
}

// restartEach is a rolling restart.
func (f *filed) restartEach() {
	for _, m := range f.machines {
		m.stop()
		m.start()
		f.awaitWhole()
	}
}

// settlesOn fails unless all nodes serve for a while, and then accept only one secret.
func (f *filed) settlesOn(secret, when string) {
	f.t.Helper()
	f.servesFor(20, when)
	for _, m := range f.machines {
		if !m.accepts(secret) {
			f.t.Fatalf("%s, %s accepts another secret", when, m.name)
		}
	}
}

func TestEditedSecretTakesEffectOnceAllMembersHaveIt(t *testing.T) {
	t.Parallel()
	for _, pki := range []bool{false, true} {
		withFiles(t, pki, func(f *filed, leaked string) {
			next, roles := transport.NewSecret().Text(), f.roles()
			f.edit(next, roles[:2]...)
			f.settlesOn(leaked, "while one node lacks the edit")
			if !strings.Contains(f.log.String(), "waits for "+roles[2].name) {
				f.t.Error("the log does not name the node that lacks the edit")
			}
			f.edit(transport.NewSecret().Text(), roles[2])
			f.restartEach()
			f.settlesOn(leaked, "while one node has another edit")
			f.edit(next, roles[2])
			f.settlesOn(next, "after the edit")
			for _, m := range f.machines {
				if found := fmt.Sprint(*m.server.Load().ignored.Load()); strings.Contains(found, "secret") {
					f.t.Errorf("%s tells doctor %s", m.name, found)
				}
			}
			f.restartEach()
			f.edit(leaked, f.machines...)
			f.settlesOn(next, "after the leaked secret was put back")
		})
	}
}

func TestSecretThatIsEditedRightBeforeEachRestartTakesEffect(t *testing.T) {
	t.Parallel()
	withFiles(t, false, func(f *filed, _ string) {
		next := transport.NewSecret().Text()
		for _, m := range f.machines {
			f.edit(next, m)
			m.stop()
			m.start()
			f.awaitWhole()
			time.Sleep(3 * time.Second)
		}
		f.settlesOn(next, "after the restarts")
	})
}

func TestStaleSecretFileNeverRotatesBack(t *testing.T) {
	t.Parallel()
	withFiles(t, false, func(f *filed, stale string) {
		var result Rotation
		if reply := f.leader().do("RAFTCASK ROTATE-SECRET"); json.Unmarshal([]byte(reply), &result) != nil || !result.Done {
			f.t.Fatal(reply)
		}
		keys := f.leader().server.Load().secrets.GossipKeys()
		for range 2 {
			f.servesFor(20, "with the stale files")
			for _, m := range f.machines {
				if m.accepts(stale) || !reflect.DeepEqual(m.server.Load().secrets.GossipKeys(), keys) {
					f.t.Fatalf("%s has changed its secret again", m.name)
				}
			}
			f.restartEach()
		}
		next := transport.NewSecret().Text()
		for _, m := range f.machines { // as with RAFTCASK_SECRET, a node sees the edit only at its start
			m.stop()
			f.edit(next, m)
			m.start()
			f.awaitWhole()
		}
		f.settlesOn(next, "after an edit")
	})
}

func TestEditedSecretTakesEffectAlthoughANodeFailsMidway(t *testing.T) {
	if testing.Short() {
		t.Skip("runs six clusters")
	}
	t.Parallel()
	for step := range 3 {
		for role, name := range []string{"leader", "follower"} {
			t.Run(fmt.Sprint(name, " after step ", step+1), func(t *testing.T) {
				withFiles(t, false, func(f *filed, old string) {
					f.moveApart(40 * time.Millisecond)
					next, roles := transport.NewSecret().Text(), f.roles()
					want := [][]string{{old, next}, {next, old}, {next}}[step]
					f.edit(next, f.machines...)
					for began := time.Now(); !roles[0].accepts(want...); time.Sleep(5 * time.Millisecond) {
						if time.Since(began) > 10*time.Second {
							f.t.Fatal("the leader does not take the step")
						}
					}
					f.kill(roles[role])
					time.Sleep(10 * time.Second)
					f.start(roles[role])
					f.awaitWhole()
					f.settlesOn(next, "after the failure")
				})
			})
		}
	}
}

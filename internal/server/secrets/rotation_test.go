package secrets

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/transport"
)

// TestRotationGoesStepByStep: a node refuses to skip a step, and to take part in two changes at the
// same time. After a restart, the node still uses the secrets from the change, until its
// configuration has the new secret too.
func TestRotationGoesStepByStep(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "configured")
	old, next, other := transport.NewSecret(), transport.NewSecret(), transport.NewSecret()
	configure := func(secret transport.Secret) {
		if err := os.WriteFile(file, []byte(secret.Text()+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	configure(old)
	start := func() *Keeper {
		a, err := Open(Access{SecretFile: file}, vfs.OS(), dir, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return a
	}
	pair := []string{old.Text(), next.Text()}
	for step, want := range [][]transport.Secret{{old}, {old, next}, {next, old}, {next}} {
		a := start()
		for _, wrong := range []secretRing{
			ringAt(3, []string{old.Text(), other.Text()}), ringAt(2, []string{old.Text(), other.Text()}), ringAt(3-3*(step/2), pair), {Secrets: []string{other.Text(), old.Text()}},
		} {
			if err := a.rotate(&wrong); err == nil {
				t.Errorf("at step %d it takes %+v", step, wrong)
			}
		}
		ring := ringAt(step, pair)
		if err := a.rotate(&ring); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if !slices.Equal(a.secrets, want) {
				t.Errorf("step %d: %d secrets, or others", step, len(a.secrets))
			}
			a = start()
		}
	}
	if text, err := RotatedSecret(dir); err != nil || text != next.Text() {
		t.Errorf("%v, or another secret", err)
	}
	if info, err := os.Stat(filepath.Join(dir, SecretFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v: others can read the secret", err)
	}
	for _, secret := range []transport.Secret{next, other} {
		configure(secret)
		if a := start(); !slices.Equal(a.secrets, []transport.Secret{secret}) {
			t.Error("the configuration does not count again")
		}
	}
}

// TestNextLeaderGoesOnWithTheChange: a leader may fail during a change, and the next leader
// continues the change. If the next leader never got the new secret, and no node uses that secret
// yet, it creates another one.
func TestNextLeaderGoesOnWithTheChange(t *testing.T) {
	old, lost, next := transport.NewSecret().Text(), transport.NewSecret().Text(), transport.NewSecret().Text()
	at := func(step int, pair ...string) secretRing { return ringAt(step, pair) }
	for _, c := range []struct {
		what       string
		own, other secretRing
		again      bool
		first      string
		begins     bool
	}{
		{"nobody has begun", at(0, old, next), at(0, old, next), false, old, true},
		{"another one had begun", at(0, old, next), at(1, old, lost), true, old, true},
		{"it has begun", at(1, old, next), at(0, old, next), true, old, false},
		{"another one had all but ended it", at(3, old, next), at(2, old, next), false, "", false},
		{"all is done", at(3, old, next), at(3, old, next), true, "", false},
	} {
		other := c.other.fingerprints()
		pair := changeOf(&c.own, []*standing{{ring: other}}, c.again)
		if fresh := pair[1] != next; pair[0] != c.first || fresh != c.begins {
			t.Errorf("%s: the wrong change", c.what)
		}
		if step := other.step(fingerprints(pair)); step < 0 {
			t.Errorf("%s: the other node has no place in it", c.what)
		}
		if now := ringAt(1, pair); c.begins && !now.follows(&c.other) {
			t.Errorf("%s: the other node does not follow", c.what)
		}
	}
}

// TestChangeIsNotDoneWhileNobodyKnowsTheMembers: while the leader's raft is being restarted, its
// list of members is empty. Before this was fixed, the operator was then told that no member
// accepts the old secret any more.
func TestChangeIsNotDoneWhileNobodyKnowsTheMembers(t *testing.T) {
	if r, _, _ := progressOf(nil, []string{"old", "new"}); r.Done || !strings.Contains(r.Message, "still accepted") {
		t.Errorf("it says %q", r.Message)
	}
}

// TestChangedConfigurationIsNotIgnoredInSilence: an operator replaces a leaked secret in a node's
// file. The node got the leaked secret by an earlier change, and uses it until all have the edit.
func TestChangedConfigurationIsNotIgnoredInSilence(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		file := filepath.Join(dir, "configured")
		old, leaked, next := transport.NewSecret().Text(), transport.NewSecret().Text(), transport.NewSecret().Text()
		configure := func(secret string) {
			t.Helper()
			if err := os.WriteFile(file, []byte(secret), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		configure(old)
		var said bytes.Buffer
		log := slog.New(slog.NewTextHandler(&said, nil))
		a, err := Open(Access{SecretFile: file}, vfs.OS(), dir, log)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go a.Watch(ctx, log, func() bool { return true })
		for step := 1; step <= 3; step++ {
			ring := ringAt(step, []string{old, leaked})
			if err := a.rotate(&ring); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * accessCheck)
		synctest.Wait()
		if said.Len() > 0 {
			t.Errorf("after the change: %s", &said)
		}
		configure(next)
		time.Sleep(2 * accessCheck)
		synctest.Wait()
		if n := strings.Count(said.String(), "takes effect when all members have it"); n != 1 {
			t.Errorf("it says so %d times: %s", n, &said)
		}
	})
}

func TestEditedSecretFileCutsNoNodeOff(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		access := Access{SecretFile: filepath.Join(dir, "configured")}
		typo, right, edited, next := transport.NewSecret().Text(), transport.NewSecret().Text(), transport.NewSecret().Text(), transport.NewSecret().Text()
		var said bytes.Buffer
		log := slog.New(slog.NewTextHandler(&said, nil))
		configure := func(secret string) {
			t.Helper()
			if err := os.WriteFile(access.SecretFile, []byte(secret), 0o600); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2*accessCheck + time.Millisecond)
			synctest.Wait()
		}
		open := func() *Keeper {
			t.Helper()
			a, err := Open(access, vfs.OS(), dir, log)
			if err != nil {
				t.Fatal(err)
			}
			return a
		}
		wantInUse := func(when string, a *Keeper, secret string) {
			t.Helper()
			if got := a.ring().Secrets; len(got) != 1 || got[0] != secret {
				t.Errorf("%s, the node has another secret", when)
			}
		}
		configure(typo)
		a := open()
		go a.Watch(t.Context(), log, func() bool { return a.ring().Secrets[0] != typo })
		configure(right)
		wantInUse("after a wrong secret was corrected", a, right)

		configure(edited)
		wantInUse("after an edit", a, right)
		if !strings.Contains(said.String(), "rotate-secret") {
			t.Errorf("the log names no procedure: %s", &said)
		}
		wantInUse("after an edit and a restart", open(), right)

		configure(right)
		for step := 1; step <= 3; step++ {
			ring := ringAt(step, []string{right, next})
			if err := a.rotate(&ring); err != nil {
				t.Fatal(err)
			}
		}
		configure(next)
		if _, err := os.Stat(filepath.Join(dir, SecretFile)); err == nil {
			t.Error("the data directory keeps a secret that the configuration has")
		}
		configure(right)
		wantInUse("after the withdrawn secret was put back", a, next)
		wantInUse("after that and a restart", open(), next)

		old := secretRing{Secrets: []string{right}}
		if err := old.write(vfs.OS(), dir); err != nil {
			t.Fatal(err)
		}
		configure(right)
		wantInUse("after an old secret.json was put back", a, next)
		wantInUse("after that and another restart", open(), next)
	})
}

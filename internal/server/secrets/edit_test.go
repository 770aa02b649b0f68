package secrets

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/transport"
)

func TestOnlyASecretThatIsNewerThanTheLastRotationIsAnEdit(t *testing.T) {
	dir := t.TempDir()
	var s [7]string
	for i := range s {
		s[i] = transport.NewSecret().Text()
	}
	start := func(when, configured string, edited bool) *Keeper {
		t.Helper()
		a, err := Open(Access{Secret: configured}, vfs.OS(), dir, slog.New(slog.DiscardHandler))
		if err != nil || a.Edited() != edited {
			t.Fatalf("%s: %v, or the edit is not %t", when, err, edited)
		}
		return a
	}
	rotateWithoutHistory := func(to string) { // as release 0.12 does
		if err := (&secretRing{Secrets: []string{to}}).write(vfs.OS(), dir); err != nil {
			t.Fatal(err)
		}
	}
	rotateWithoutHistory(s[1])
	start("after an upgrade", s[0], false)
	start("after a restart", s[0], false)
	start("after an edit", s[2], true)
	a := start("after an edit and a restart", s[2], true)
	for step := 1; step <= 3; step++ {
		if err := a.rotate(new(ringAt(step, []string{s[1], s[3]}))); err != nil {
			t.Fatal(err)
		}
	}
	for _, overruled := range s[:3] {
		start("after a rotation", overruled, false)
	}
	rotateWithoutHistory(s[5])
	start("after rotations during a downgrade", s[4], false)
	start("after another edit", s[6], true)
	if err := os.WriteFile(filepath.Join(dir, historyFile), []byte(`{"in_use":`), 0o600); err != nil {
		t.Fatal(err)
	}
	start("with a damaged history", s[0], false)
}

func TestEditWaitsForEachMember(t *testing.T) {
	for answer, ready := range map[string]bool{
		`{"secrets":["old"],"edited":"new"}`:          true,
		`{"secrets":["old","new"],"edited":"new"}`:    true, // an earlier leader has begun
		`{"secrets":["old"]}`:                         false,
		`{"secrets":["old"],"edited":"other"}`:        false,
		`{"secrets":["old","random"],"edited":"new"}`: false,
	} {
		var got secretAnswer
		if err := json.Unmarshal([]byte(answer), &got); err != nil {
			t.Fatal(err)
		}
		if err := readyFor([]string{"old", "new"}, []*standing{{ring: got.secretRing, edited: got.Edited}}); (err == nil) != ready {
			t.Errorf("%s: %v", answer, err)
		}
	}
	if readyFor([]string{"old", "new"}, nil) == nil {
		t.Error("the change begins while nobody knows the members")
	}
}

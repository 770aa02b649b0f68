package server

import (
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// TestAuditLogIsAFileOfItsOwn: the log writes one JSON object per line, even after its file was
// moved away.
func TestAuditLogIsAFileOfItsOwn(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.json")
	var other strings.Builder
	log, _, err := newAuditLog(path, slog.New(slog.NewTextHandler(&other, nil)))
	if err != nil {
		t.Fatal(err)
	}
	log.Info("audit", "event", "first")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	log.Info("audit", "event", "second")
	for name, want := range map[string]string{path + ".1": "first", path: "second"} {
		text, err := os.ReadFile(name)
		var line map[string]string
		if err == nil {
			err = json.Unmarshal(text, &line)
		}
		if err != nil || line["event"] != want || line["time"] == "" || len(line) != 2 {
			t.Errorf("%s: %s, %v", name, text, err)
		}
	}
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v: others can read who did what", info.Mode(), err)
	}
	if err := os.RemoveAll(filepath.Dir(path)); err != nil {
		t.Fatal(err)
	}
	if log.Info("audit", "event", "third"); !strings.Contains(other.String(), "third") {
		t.Errorf("a line that the file does not take is lost: %s", other.String())
	}
	if _, _, err := newAuditLog(path, slog.Default()); err == nil {
		t.Error("a file that cannot be written is taken")
	}
}

func TestTornLineOfTheAuditLogSpoilsNoOther(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.json")
	const torn = `{"event":"FLU`
	tear := func() {
		if err := os.WriteFile(path, []byte(torn), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	tear()
	log, _, err := newAuditLog(path, slog.Default())
	if err != nil {
		t.Fatal(err)
	}
	for _, cause := range []string{"a crash", "a full disk"} {
		log.Info("audit", "event", cause)
		rig.Holds(t, "the event after "+cause+" has its own line", func() bool {
			text, _ := os.ReadFile(path)
			line, separate := strings.CutPrefix(string(text), torn+"\n")
			return separate && json.Valid([]byte(line)) && strings.Contains(line, cause)
		})
		tear()
	}
}

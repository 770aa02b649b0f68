package node

import (
	"os"
	"path/filepath"
	"testing"
)

func TestQueuesCanBeProtectedBySettingsOrByAFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "raftcask.yaml")
	if err := os.WriteFile(file, []byte(`redeliver: ["queue:*", "celery*"]`), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, given := range []map[string]string{{"redeliver": "queue:*,celery*"}, {"config": file}} {
		c := Config{Dir: t.TempDir(), Settings: given}
		o, _, err := c.options()
		if err != nil {
			t.Fatal(err)
		}
		if got := o.Policy.Redeliver.String(); got != "celery*,queue:*" {
			t.Errorf("%v gives %q", given, got)
		}
	}
}

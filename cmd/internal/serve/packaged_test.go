package serve

import (
	"os"
	"regexp"
	"testing"
)

// TestPackagedSettingsFoundNoCluster reads the file as it is shipped, and with all its examples
// switched on.
func TestPackagedSettingsFoundNoCluster(t *testing.T) {
	text, err := os.ReadFile("../../../deploy/raftcask.yaml")
	if err != nil {
		t.Fatal(err)
	}
	for id, file := range map[string]string{"": string(text), "n1": regexp.MustCompile(`(?m)^#(\w)`).ReplaceAllString(string(text), "$1")} {
		if o, err := serveFlags(t, []string{"--password-file", ""}, nil, file); err != nil || o.BootstrapExpect != 0 || o.ID != id {
			t.Errorf("the node %q founds a cluster of %d: %v", o.ID, o.BootstrapExpect, err)
		}
	}
}

package machine

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFiguresOfABusyMachineDoNotReplaceTheRecordedOnes(t *testing.T) {
	root := t.TempDir()
	for _, c := range []struct {
		dir, text string
		busyCores float64
		want      string
	}{
		{"results", "quiet", 0.1, "quiet"},
		{"results", "busy", 1.5, "quiet"},
		{"docs", "quiet", 0, "quiet"},
		{"docs", "busy", 0.3, "quiet"},
		{"elsewhere", "busy", 1.5, "busy"},
	} {
		path := filepath.Join(root, c.dir, "page.md")
		err := save(path, c.text, func() float64 { return c.busyCores })
		if refused := err != nil && strings.Contains(err.Error(), "cores busy"); refused != (c.text != c.want) {
			t.Errorf("%+v: %v", c, err)
		}
		if got, err := os.ReadFile(path); string(got) != c.want {
			t.Errorf("%+v: the file has %q, %v", c, got, err)
		}
	}
}

func TestWaitingForTheDiskAndStolenTimeAreBusy(t *testing.T) {
	const cores = "\ncpu0 0\ncpu1 0\ncpu2 0\ncpu3 0\nintr 7"
	before, after := "cpu  100 0 100 1000 10 0 0 0 0 0"+cores, "cpu  120 5 110 1150 20 0 0 5 0 0"+cores
	if got := coresBetween(before, after); got != 1 {
		t.Errorf("%v cores are busy, want 1", got)
	}
	if got := coresBetween("", ""); got != 0 {
		t.Errorf("without /proc/stat: %v", got)
	}
}

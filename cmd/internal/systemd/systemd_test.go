package systemd

import (
	"bytes"
	"errors"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
)

func TestUnitIsReadWithItsDropIns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "default")
	if err := os.WriteFile(file, []byte("# RAFTCASK_ID=old\nRAFTCASK_ID = n2\r\nFLAGS=\"--voters 3\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	u := parseUnit(Service, `ExecStart={ path=/usr/bin/raftcask ; argv[]=/usr/bin/raftcask serve --config /etc/a.yaml $FLAGS ; ignore_errors=no ; pid=0 }
Environment=RAFTCASK_ID=n1 "RAFTCASK_DATA=/a \"b\""
EnvironmentFiles=`+file+` (ignore_errors=yes)
`, "#LoadCredential=secret:/no\nLoadCredential=tls.key:/first\nLoadCredential=tls.key:/etc/tls.key\n")
	if want := strings.Fields("--config /etc/a.yaml --voters 3"); !slices.Equal(u.Args, want) {
		t.Errorf("the arguments are %q, want %q", u.Args, want)
	}
	if want := map[string]string{"RAFTCASK_ID": "n2", "RAFTCASK_DATA": `/a "b"`, "FLAGS": "--voters 3"}; !maps.Equal(u.Env, want) {
		t.Errorf("the variables are %q, want %q", u.Env, want)
	}
	if got := u.Source("/run/credentials/raftcask.service/tls.key"); got != "/etc/tls.key" || len(u.Credentials) != 1 {
		t.Errorf("the key comes from %q, of %q", got, u.Credentials)
	}
}

func TestOnlyTheLevelOfALineSetsItsPriority(t *testing.T) {
	var out bytes.Buffer
	for _, handler := range []slog.Handler{slog.NewTextHandler(journal{&out}, nil), slog.NewJSONHandler(journal{&out}, nil)} {
		slog.New(handler).Info("a\n<0>level=ERROR", "level", "ERROR")
		slog.New(handler).Warn("b")
		slog.New(handler).Error("c")
	}
	var got string
	for line := range strings.Lines(out.String()) {
		got += line[:3]
	}
	if want := "<6><4><3><6><4><3>"; got != want {
		t.Errorf("the priorities are %s, want %s", got, want)
	}
}

func TestChangedDataDoesNotServeAnOldCopy(t *testing.T) {
	node := func(written time.Time) string {
		dir := t.TempDir()
		file := filepath.Join(datadir.Group(dir), "cask", "segment")
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, nil, 0o600), os.Chtimes(file, written, written),
			os.WriteFile(filepath.Join(dir, datadir.IdentityFile), nil, 0o600))
		if err != nil {
			t.Fatal(err)
		}
		return dir
	}
	last := time.Unix(1e9, 5e8)
	earlier := node(last)
	for name, c := range map[string]struct {
		dir    string
		starts bool
	}{
		"the same directory":     {earlier, true},
		"a copy by tar":          {node(last.Truncate(time.Second)), true},
		"a later copy":           {node(last.Add(time.Hour)), true},
		"a copy that lacks some": {node(last.Add(-time.Second)), false},
		"an empty directory":     {t.TempDir(), false},
	} {
		if err := checkMoved(earlier, c.dir); (err == nil) != c.starts {
			t.Errorf("%s: the error is %v", name, err)
		}
	}
}

package network

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestUnixSocketReplacesOnlyADeadOne(t *testing.T) {
	dir, err := os.MkdirTemp("", "") // t.TempDir is too long on some systems
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	path, n := dir+"/s", OrMachine(nil, net.KeepAliveConfig{})
	for option, mode := range map[string]fs.FileMode{"": 0o600, "?mode=0660": 0o660} {
		ln, err := n.Listen(t.Context(), "unix://"+path+option)
		if err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != mode {
			t.Errorf("with %q the file is %v, %v", option, info, err)
		}
		if _, err := n.Listen(t.Context(), "unix://"+path); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("beside a living socket: %v", err)
		}
		ln.(unixListener).SetUnlinkOnClose(false) // as after a crash
		ln.Close()
	}
	if err := os.WriteFile(dir+"/file", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for addr, want := range map[string]string{
		dir + "/file": "is no socket", dir + "/none/s": "directory", "relative": "absolute", path + "?mode=888": "mode=660",
		path + "?db=1": "mode=660", "/" + strings.Repeat("x", 200): "at most 103",
	} {
		if _, err := n.Listen(t.Context(), "unix://"+addr); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", addr, err, want)
		}
	}
}

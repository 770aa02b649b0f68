package client

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// TestProgramsNeedNoSettingsOfTheirOwn: the SDK finds the settings in the environment, or else in a
// file.
func TestProgramsNeedNoSettingsOfTheirOwn(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("HOME", dir)
	t.Setenv("USERPROFILE", dir) // on Windows
	for _, name := range []string{"ADDR", "USER", "PASSWORD", "PASSWORD_FILE", "TLS", "TLS_CA", "TLS_CERT", "TLS_KEY", "CLIENT_FILE"} {
		if value, given := os.LookupEnv("RAFTCASK_" + name); given {
			t.Setenv("RAFTCASK_"+name, value) // so that the variable is restored after the test
			if err := os.Unsetenv("RAFTCASK_" + name); err != nil {
				t.Fatal(err)
			}
		}
	}
	get := func() Options {
		t.Helper()
		o, err := FromEnvironment()
		if err != nil {
			t.Fatal(err)
		}
		return o
	}
	if o := get(); !slices.Equal(o.Addrs, []string{"127.0.0.1:7379"}) || o.Username+o.Password != "" || o.TLS != nil {
		t.Errorf("without anything: %+v", o)
	}
	write := func(name, text string) string {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	password := write("password", "of the file\n")
	write(".raftcask", "# the cluster\nRAFTCASK_ADDR=a:1,b:2\nRAFTCASK_USER=app\nRAFTCASK_TLS=true\nRAFTCASK_PASSWORD_FILE="+password+"\n")
	if o := get(); !slices.Equal(o.Addrs, []string{"a:1", "b:2"}) || o.Username != "app" || o.Password != "of the file" || o.TLS == nil {
		t.Errorf("from the file: %+v", o)
	}
	t.Setenv("RAFTCASK_ADDR", "c:3")
	t.Setenv("RAFTCASK_PASSWORD", "of the environment")
	if o := get(); !slices.Equal(o.Addrs, []string{"c:3"}) || o.Username != "app" || o.Password != "of the environment" {
		t.Errorf("from both: %+v", o)
	}
	t.Setenv("RAFTCASK_TLS_CAFILE", "ca.crt")
	if o, err := FromEnvironment(); err == nil || !strings.Contains(err.Error(), "RAFTCASK_TLS_CA?") {
		t.Errorf("with a misspelled variable: %+v, %v", o, err)
	}
	t.Setenv("RAFTCASK_TLS_CAFILE", "")
	t.Setenv("RAFTCASK_CLIENT_FILE", write("unknown", "RAFTCASK_URL=https://wiki.example\nRAFTCASK_TLS=true\n"))
	if o, err := FromEnvironment(); err == nil || !strings.Contains(err.Error(), "line 1: RAFTCASK_URL is no setting") {
		t.Errorf("with an unknown name: %+v, %v", o, err)
	}
	t.Setenv("RAFTCASK_CLIENT_FILE", write("other", "PATH=/\n"))
	if o, err := FromEnvironment(); err == nil {
		t.Errorf("a file of other variables is taken: %+v", o)
	}
}

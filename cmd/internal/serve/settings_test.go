package serve

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/cask"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// serveFlags returns the options of serve that follow from a command line, an environment and a
// configuration file.
func serveFlags(t *testing.T, args []string, env map[string]string, file string) (serveOptions, error) {
	t.Helper()
	var o serveOptions
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	o.Register(flags)
	if file != "" {
		path := filepath.Join(t.TempDir(), "node.yaml")
		if err := os.WriteFile(path, []byte(file), 0o644); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config", path)
	}
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	err := flagset.LoadSettings(flags, func(name string) (string, bool) { v, ok := env[name]; return v, ok })
	if err == nil {
		err = o.Complete(flags, os.Getenv)
	}
	return o, err
}

func TestFlagWinsOverEnvironmentOverFile(t *testing.T) {
	file := "id: file\ndata: /file\nlog-level: debug\nmax-value-bytes: 1MiB\n"
	env := map[string]string{"RAFTCASK_ID": "env", "RAFTCASK_DATA": "/env", "RAFTCASK_SERVICE_HOST": "10.0.0.1"}
	o, err := serveFlags(t, []string{"--id", "flag"}, env, file)
	if err != nil {
		t.Fatal(err)
	}
	if o.ID != "flag" || o.DataDir != "/env" || o.LogLevel != "debug" || o.Engine.MaxValueBytes != 1<<20 || o.Resp.Bind != "127.0.0.1:7379" {
		t.Errorf("got id %q, data %q, log-level %q, max-value-bytes %d, resp-addr %q", o.ID, o.DataDir, o.LogLevel, o.Engine.MaxValueBytes, o.Resp.Bind)
	}
}

func TestEveryFlagIsAKeyAndAVariable(t *testing.T) {
	values := map[string]string{
		"bootstrap-expect": "5", "join": "a:1,b:2", "max-clients": "7", "client-memory": "256MiB", "script-time": "20ms", "script-memory": "2MiB", "stop-timeout": "3s", "log-level": "warn", "log-format": "json",
		"max-value-bytes": "2MiB", "max-memory": "3GiB", "segment-bytes": "64MiB", "snapshot-bytes": "32MiB", "trailing-bytes": "8MiB",
		"id": "n7", "data": "/d", "non-voter": "true", "read-lease": "true", "insecure": "true", "reset-default-user": "true",
		"etcd-progress-interval": "2s", "etcd-history": "5m0s", "etcd-max-request-bytes": "4MiB", "etcd-max-txn-ops": "500",
		"voters": "7", "leader-wait": "forever", "single-redis": "true", "max-level": "7", "http-api": "off", "replace-after": "1m0s",
		"idle-timeout": "5m0s", "redis-mode": "single", "manual-repair": "true", "started-by-dev": "true", "started-by-chart": "true",
		"tls-optional": "true", "mtls-optional": "true",
	}
	var probe serveOptions
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	probe.Register(flags)
	port := 5000
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Name == flagset.ConfigFlag {
			return
		}
		value, ok := values[f.Name]
		if !ok { // all flags without an entry in values are addresses
			port++
			value = fmt.Sprintf("127.0.0.1:%d", port)
		}
		for _, where := range []string{"file", "environment"} {
			flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
			var o serveOptions
			o.Register(flags)
			env := map[string]string{"RAFTCASK_" + strings.ToUpper(strings.ReplaceAll(f.Name, "-", "_")): value}
			if where == "file" {
				path := filepath.Join(t.TempDir(), "c.yaml")
				if err := os.WriteFile(path, []byte(f.Name+": \""+value+"\"\n"), 0o644); err != nil {
					t.Fatal(err)
				}
				env = map[string]string{"RAFTCASK_CONFIG": path}
			}
			err := flagset.LoadSettings(flags, func(name string) (string, bool) { v, ok := env[name]; return v, ok })
			if err != nil || flags.Lookup(f.Name).Value.String() != value {
				t.Errorf("%s from the %s: got %q, %v, want %q", f.Name, where, flags.Lookup(f.Name).Value, err, value)
			}
		}
	})
}

func TestListsInTheFile(t *testing.T) {
	for _, file := range []string{"join: [a:1, b:2]", "join: a:1,b:2", "join:\n  - a:1\n  - b:2\n"} {
		o, err := serveFlags(t, nil, nil, file)
		if err != nil || !slices.Equal(o.Join, []string{"a:1", "b:2"}) {
			t.Errorf("%q: got %v, %v", file, o.Join, err)
		}
	}
	o, err := serveFlags(t, []string{"--join", "c:3", "--join", "d:4"}, nil, "join: a:1")
	if err != nil || !slices.Equal(o.Join, []string{"c:3", "d:4"}) {
		t.Errorf("got %v, %v, want the flag's list alone", o.Join, err)
	}
}

func TestMistakesInSettingsNameThePlace(t *testing.T) {
	for _, tc := range []struct {
		name string
		args []string
		env  map[string]string
		file string
		want []string
	}{
		{"unknown key", nil, nil, "id: a\nrsp-addr: x\n", []string{"node.yaml:2", `"rsp-addr"`, `did you mean "resp-addr"?`}},
		{"underscores", nil, nil, "max_value_bytes: 1MiB", []string{"node.yaml:1", `did you mean "max-value-bytes"?`}},
		{"strange key", nil, nil, "zzzzzzzzzz: 1", []string{"node.yaml:1", "names of the flags"}},
		{"config in the file", nil, nil, "config: x", []string{"node.yaml:1", `unknown key "config"`}},
		{"key twice", nil, nil, "id: a\nid: b\n", []string{"node.yaml", "line 2", "line 1"}},
		{"bad value", nil, nil, "\n\nresp-addr: non:sense\n", []string{"node.yaml:3", "resp-addr", `"non:sense"`, "host:port"}},
		{"bad value behind a flag is not looked at", []string{"--resp-addr", ":1"}, nil, "resp-addr: nonsense\nid: '*bad", []string{"node.yaml", "key: value"}},
		{"no value", nil, nil, "id:\n", []string{"node.yaml:1", "id takes one value"}},
		{"mapping as value", nil, nil, "id: {a: b}", []string{"node.yaml:1", "takes one value"}},
		{"list of lists", nil, nil, "join: [[a:1]]", []string{"node.yaml:1", "one value or a list"}},
		{"list at the top", nil, nil, "- a\n", []string{"node.yaml", "line 1", "key: value"}},
		{"no YAML", nil, nil, "a: [", []string{"node.yaml", "line 1"}},
		{"no file", []string{"--config", "/nowhere/x.yaml"}, nil, "", []string{"--config", "/nowhere/x.yaml"}},
		{"bad variable", nil, map[string]string{"RAFTCASK_BOOTSTRAP_EXPECT": "0"}, "", []string{"RAFTCASK_BOOTSTRAP_EXPECT", `"0"`, "from 1 to"}},
		{"bad join", nil, map[string]string{"RAFTCASK_JOIN": "a:1,:5"}, "", []string{"RAFTCASK_JOIN", `":5"`, "needs a host"}},
		{"trailing", []string{"--snapshot-bytes", "8MiB", "--trailing-bytes", "5MiB"}, nil, "", []string{"--trailing-bytes 5MiB", "half", "8MiB"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			_, err := serveFlags(t, tc.args, tc.env, tc.file)
			if err == nil || !cli.IsUsage(err) {
				t.Fatalf("got %v, want a usage error", err)
			}
			for _, want := range tc.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("got %q, want %q in it", err, want)
				}
			}
		})
	}
}

func TestEmptyFileIsFine(t *testing.T) {
	for _, file := range []string{"\n", "# only a comment\n", "---\n"} {
		if _, err := serveFlags(t, nil, nil, file); err != nil {
			t.Errorf("%q: %v", file, err)
		}
	}
}

func TestBootstrapDefaults(t *testing.T) {
	for _, tc := range []struct {
		args   []string
		expect int
	}{
		{nil, 1},                       // a node without --join founds a cluster
		{[]string{"--join", "a:1"}, 0}, // a node that joins a cluster does not found one
		{[]string{"--join", "a:1", "--bootstrap-expect", "3"}, 3},
		{[]string{"--bootstrap-expect", "3"}, 3}, // the first node, which the others join
	} {
		if o, err := serveFlags(t, tc.args, nil, ""); err != nil || o.BootstrapExpect != tc.expect {
			t.Errorf("%v: got %d, %v, want %d", tc.args, o.BootstrapExpect, err, tc.expect)
		}
	}
	if o, err := serveFlags(t, []string{"--snapshot-bytes", "4MiB"}, nil, ""); err != nil || o.Limits.TrailingBytes != 2<<20 {
		t.Errorf("got trailing %d, %v: a small --snapshot-bytes must not need --trailing-bytes too", o.Limits.TrailingBytes, err)
	}
}

// TestNodeWithoutASecretStaysOffTheNetwork: an address without a host means this machine. Addresses
// in a network are refused, and the error says what to do.
func TestNodeWithoutASecretStaysOffTheNetwork(t *testing.T) {
	o, err := serveFlags(t, []string{"--resp-addr", ":7379", "--peer-addr", ":9379"}, nil, "")
	if err != nil || o.Resp.Bind != "127.0.0.1:7379" || o.Peer.Bind != "127.0.0.1:9379" {
		t.Errorf("%v, %s, %s", err, o.Resp.Bind, o.Peer.Bind)
	}
	for _, network := range []string{"0.0.0.0:9379", "[::]:9379", "10.0.0.1:9379", "db.example.org:9379"} {
		for _, flag := range []string{"--resp-addr", "--http-addr", "--peer-addr", "--gossip-addr", "--plain-addr"} {
			secure := []string{"--tls-cert", "c", "--tls-key", "k"} // --plain-addr needs these
			_, err := serveFlags(t, append(secure, flag, network), nil, "")
			if err == nil || !strings.Contains(err.Error(), "raftcask secret") {
				t.Errorf("%s %s: %v", flag, network, err)
			}
			for _, with := range [][]string{{"--secret-file", "x"}, {"--insecure"}} {
				if o, err := serveFlags(t, slices.Concat(secure, with, []string{flag, network, "--resp-advertise", "n1:1"}), nil, ""); err != nil || o.Resp.Bind == o.Peer.Bind {
					t.Errorf("%s %s %v: %v", flag, network, with, err)
				}
			}
		}
	}
	t.Setenv("RAFTCASK_SECRET", "…")
	if o, err := serveFlags(t, []string{"--resp-addr", ":7379"}, nil, ""); err != nil || o.Resp.Bind != ":7379" {
		t.Errorf("with a secret: %v, %s", err, o.Resp.Bind)
	}
	for _, half := range [][]string{{"--peer-cert", "c"}, {"--peer-ca", "c", "--peer-key", "k"}} {
		if _, err := serveFlags(t, half, nil, ""); err == nil {
			t.Errorf("%v is taken", half)
		}
	}
}

// TestCommandAfterARecoveryFoundsNoSecondCluster: "raftcask recover" prints the command that starts
// the new cluster's first node, with and without --backup. Operators use the same command for every
// later start. If the node has lost its disk by then, it must wait for the others, which have the
// data. Before this was fixed, it founded a cluster of its own, and clients read and wrote there.
func TestCommandAfterARecoveryFoundsNoSecondCluster(t *testing.T) {
	backup, dir := t.TempDir(), filepath.Join(t.TempDir(), "n1")
	s, err := engine.Open(backup, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Put([]byte("k"), []byte("v")), s.Close()); err != nil {
		t.Fatal(err)
	}
	check := func(args ...string) {
		t.Helper()
		var out, stderr strings.Builder
		root := cli.Group(&cobra.Command{Use: "raftcask"}, cask.NewRecover())
		code := cli.Run(t.Context(), root, append([]string{"recover"}, args...), strings.NewReader(""), &out, &stderr)
		_, command, found := strings.Cut(out.String(), "raftcask serve ")
		command, _, _ = strings.Cut(command, ",")
		if code != cli.ExitDone || !found {
			t.Fatalf("exit code %d, %s%s", code, &out, &stderr)
		}
		o, err := serveFlags(t, strings.Fields(command), nil, "")
		if err != nil || o.BootstrapExpect != 0 {
			t.Errorf("raftcask serve %s: an empty node founds a cluster of %d, %v", command, o.BootstrapExpect, err)
		}
	}
	check("--backup", backup, dir, "--id", "n1")
	identity := filepath.Join(dir, "identity.json")
	text, err := os.ReadFile(identity)
	if err == nil { // the directory is of an earlier n1, and the voter is lost
		err = os.WriteFile(identity, bytes.ReplaceAll(text, []byte("n1~"), []byte("n1~before")), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	check("--yes", dir)
}

func TestSettingsAsPeopleWriteThem(t *testing.T) {
	t.Setenv("HOME", "/home/a")
	const file = "---\ndata: ~/d\nread-lease: yes\ninsecure: off\nmax-value-bytes: 16mb\nlog-level: WARN\n" +
		"peer-addr: &own 127.0.0.2\ngossip-addr: *own\nresp-advertise: db\njoin: >\n  a,\n  b:1\n---\n"
	o, err := serveFlags(t, nil, map[string]string{"RAFTCASK_ID": "n1\n", "RAFTCASK_JOIN": "", "RAFTCASK_VOTERS": ""}, file)
	got := fmt.Sprintln(err, o.ID, o.DataDir, o.ReadLease, o.Access.AlsoOpen, o.Engine.MaxValueBytes, o.LogLevel, o.Peer.Bind, o.Gossip.Bind, o.Resp.Advertise, o.Join, o.Policy.Voters)
	if want := "<nil> n1 /home/a/d true false 16777216 warn 127.0.0.2:9379 127.0.0.2:10379 db:0 [a:10379 b:1] 5\n"; got != want {
		t.Errorf("got  %swant %s", got, want)
	}
	for _, file := range []string{"join: []", "join:", `join: ""`} {
		if o, err := serveFlags(t, nil, nil, file); err != nil || len(o.Join) != 0 || o.BootstrapExpect != 1 {
			t.Errorf("%s: got %v, %v", file, o.Join, err)
		}
	}
}

func TestRedisPortInJoinGetsAWarning(t *testing.T) {
	o, err := serveFlags(t, nil, nil, "join: [127.0.0.1:7379, 127.0.0.1:10380]")
	if err != nil || len(o.Warnings) != 1 || !strings.Contains(o.Warnings[0], "7379 is this node's Redis port") {
		t.Errorf("%q, %v", o.Warnings, err)
	}
}

func TestConfigurationTakesDaysAndTheLevelWarning(t *testing.T) {
	o, err := serveFlags(t, nil, nil, "replace-after: 1d\nlog-level: Warning")
	if err != nil || o.Policy.ReplaceAfter != 24*time.Hour || o.LogLevel != "warn" {
		t.Errorf("%v, %s, %v", o.Policy.ReplaceAfter, o.LogLevel, err)
	}
}

func TestNodeDoesNotGiveDefaultThePasswordOfAClientInItsShell(t *testing.T) {
	t.Setenv(cli.PasswordVariable, "of-the-application")
	t.Setenv("RAFTCASK_USER", "app")
	if _, err := serveFlags(t, nil, nil, ""); err == nil || !strings.Contains(err.Error(), "is a client's") {
		t.Errorf("with a client's login in the environment: %v", err)
	}
	own := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(own, []byte("of-the-node"), 0o600); err != nil {
		t.Fatal(err)
	}
	if o, err := serveFlags(t, []string{"--password-file", own}, nil, ""); err != nil || o.Password != "of-the-node" {
		t.Errorf("with a file of its own: %v", err)
	}
}

func TestOverriddenSettingIsNamed(t *testing.T) {
	t.Setenv(cli.PasswordVariable, "of-the-variable")
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("of-the-file"), 0o600); err != nil {
		t.Fatal(err)
	}
	o, err := serveFlags(t, []string{"--data", "/flag", "--max-value-bytes", "1MiB", "--etcd-progress-interval", "7s", "--password-file", password},
		map[string]string{"RAFTCASK_VOTERS": "3"}, "data: /file\nmax-value-bytes: 1048576\nvoters: 7\nzone: a\n")
	got := strings.Join(o.Warnings, "\n")
	for _, want := range []string{`data: "/file" in`, `voters: "7" in`, "--etcd-progress-interval has no effect", "RAFTCASK_PASSWORD has no effect"} {
		if err != nil || !strings.Contains(got, want) || len(o.Sources.Ignored) != 4 || strings.Contains(got, "of-the") {
			t.Fatalf("want %q among four, got %v and\n%s", want, err, got)
		}
	}
}

func TestTwoNamesOfOneFileOverrideNothing(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	for _, err := range []error{
		os.WriteFile("password", []byte("of-the-file"), 0o600), os.WriteFile("other", []byte("of-the-other"), 0o600), os.Symlink(".", "link"),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		flag, value string
		overrides   bool
	}{
		{"--password-file", filepath.Join(dir, "password"), false},
		{"--password-file", "link/password", false},
		{"--password-file", "other", true},
		{"--data", "./new/", false},
		{"--data", filepath.Join(dir, "link", "new"), false},
		{"--data", "newer", true},
		{"--data", "below/new", true},
	} {
		o, err := serveFlags(t, []string{c.flag, c.value}, nil, "password-file: password\ndata: new\n")
		if err != nil {
			t.Fatal(err)
		}
		if got := len(o.Sources.Ignored) > 0; got != c.overrides {
			t.Errorf("%s %s: the warnings are %q", c.flag, c.value, o.Warnings)
		}
	}
}

func TestCertificateOfAClientInTheEnvironmentIsRefused(t *testing.T) {
	pair := certtest.Authority(t).Issue(t, "app", 0, certtest.Year, x509.ExtKeyUsageClientAuth)
	t.Setenv("RAFTCASK_TLS_CERT", pair.Cert)
	_, err := serveFlags(t, nil, map[string]string{"RAFTCASK_TLS_CERT": pair.Cert, "RAFTCASK_TLS_KEY": pair.Key}, "")
	if err == nil || !strings.Contains(err.Error(), "~/.raftcask") {
		t.Error(err)
	}
}

func TestRedisModeHasTwoNames(t *testing.T) {
	for args, want := range map[string]string{
		"--voters=5": `"" false`, "--redis-mode=cluster": `"cluster" true`, "--redis-mode=single": `"single" true`, "--single-redis": `"single" true`,
		"--single-redis --redis-mode=sentinel": "contradicts",
	} {
		o, err := serveFlags(t, strings.Fields(args), nil, "")
		if got := fmt.Sprintf("%q %v %v", o.Policy.RedisMode, slices.Contains(o.Sources.Given, "redis-mode"), err); !strings.Contains(got, want) {
			t.Errorf("%s: %s", args, got)
		}
	}
}

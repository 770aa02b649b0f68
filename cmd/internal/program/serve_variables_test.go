package program

import (
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

func TestMisspelledVariableDoesNotLeaveANodeUnprotected(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, meant := range map[string]string{
		"PASSWORDFILE": "PASSWORD_FILE", "PASSWORD_PATH": "PASSWORD_FILE", "PASWORD": "PASSWORD", "SECERT": "SECRET",
		"DATA_DIR": "DATA", "DATADIR": "DATA", "DATA_PATH": "DATA", "CONFIG_FILE": "CONFIG",
		"TLS_CLIENTCA": "TLS_CLIENT_CA", "TLS_CLIENT_CA_FILE": "TLS_CLIENT_CA", "TLS_CLEINT_CAS": "TLS_CLIENT_CA",
		"RESP_ADDRESS": "RESP_ADDR", "JOINS": "JOIN", "AT-MOST-ONCE": "AT_MOST_ONCE", "MTLS_OPTIONL": "MTLS_OPTIONAL",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("RAFTCASK_"+name, "hunter")
			code, _, stderr := raftcask(t, "", "serve", "--check")
			if code != cli.ExitUsage || !strings.Contains(stderr, "did you mean RAFTCASK_"+meant+"?") || strings.Contains(stderr, "hunter") {
				t.Errorf("exit code %d: %s", code, stderr)
			}
		})
	}
	t.Setenv("RAFTCASK_PASSWORDFILE", "password")
	if code, stderr := startAndStop(t); code != cli.ExitUsage {
		t.Errorf("a start: exit code %d: %s", code, stderr)
	}
}

func TestOrdinaryVariablesStopNeitherANodeNorAClient(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("HOME", t.TempDir())
	// Those of this repository's tests, and some that scripts are likely to have.
	for name := range strings.FieldsSeq(`ALL_VOLUMES APISERVER ARTIFACTS BENCH_BYTES BENCH_DEVICE BUG BUILT CHAOS_DURATION CHAOS_FLAGS
		CHAOS_TRIP CHECK COMPARE COSTS CRASH_CLONES ETCD KEEP KILLED_STORE KUBELETS_INSIDE NFPM RACE SAMPLE SEED SKIP_CHECKERS SMALL_DISK
		VERSION IMAGE TAG HOME BIN UID GID PID IP HOST URL NODE NODES OPTS DB TTL DIR LOG_FILE CONFIG_DIR TLS_PATH SECRET_NAME PASSWORD_OLD ADDR2`) {
		t.Setenv("RAFTCASK_"+name, "1")
	}
	// Those of Kubernetes and of Docker's links, for services whose names resemble each setting.
	services := []string{"RAFTCASK", "RAFTCASK_NODES", "RAFTCASK_PROD_RAFTCASK", "RAFTCASK_SENTINEL_A"}
	serve, _, _ := Commands().Find([]string{"serve"}) // the command exists
	serve.Flags().VisitAll(func(f *pflag.Flag) {
		first, _, _ := strings.Cut(f.Name, "-")
		services = append(services, flagset.Variable(f.Name), flagset.Variable(first))
	})
	for _, service := range services {
		for suffix := range strings.FieldsSeq("SERVICE_HOST SERVICE_PORT SERVICE_PORT_RESP PORT PORT_7379_TCP PORT_7379_TCP_ADDR NAME ENV_RAFTCASK_DATA") {
			t.Setenv(service+"_"+suffix, "x")
		}
	}

	t.Run("a node with the variables of a client", func(t *testing.T) {
		for name := range strings.FieldsSeq("ADDR ADDRS USER TLS TLS_CA CLIENT_FILE") {
			t.Setenv("RAFTCASK_"+name, "1")
		}
		t.Setenv("RAFTCASK_PASSWORDFILE", "") // as a template leaves it
		t.Setenv("RAFTCASK_DATA_DIR", "data") // a script's own variable, which it passes on
		if code, _, stderr := raftcask(t, "", "serve", "--check", "--data=data"); code != cli.ExitDone {
			t.Errorf("with the flag: exit code %d: %s", code, stderr)
		}
		if _, _, stderr := raftcask(t, "", "health", "--config", fileWith(t, "http-addr: 127.0.0.1:0")); !strings.Contains(stderr, "needs the port") {
			t.Errorf("health, which cannot see the flag, stops before it looks at the port: %s", stderr)
		}
		t.Setenv("RAFTCASK_DATA", "data")
		if code, _, stderr := raftcask(t, "", "serve", "--check"); code != cli.ExitDone {
			t.Errorf("with the right variable: exit code %d: %s", code, stderr)
		}
	})
	t.Run("a client with the variables of a node", func(t *testing.T) {
		serve.Flags().VisitAll(func(f *pflag.Flag) { t.Setenv(flagset.Variable(f.Name), f.Name) })
		t.Setenv(flagset.SecretVariable, "1")
		t.Setenv("RAFTCASK_UNIT", "1")
		if _, err := input.ClientEnv(); err != nil {
			t.Error(err)
		}
	})
}

package program

import (
	"context"
	"io"
	"os"
	"strings"
	"testing"
)

// startAndStop returns the exit code and the log of a node that is told to stop as it starts.
func startAndStop(t *testing.T, flags ...string) (code int, stderr string) {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	stop()
	var log strings.Builder
	code = run(ctx, serveLine(t.TempDir(), flags...), nil, io.Discard, &log)
	return code, log.String()
}

func TestNodeDoesNotStartWithTheLeftoverOfATemplate(t *testing.T) {
	for _, flags := range [][]string{{"--at-most-once", "${SEMAPHORES}"}, {"--config", fileWith(t, "at-most-once: '{{.Values.semaphores}}'")}} {
		if code, stderr := startAndStop(t, flags...); code != 2 || !strings.Contains(stderr, "leftover of a template") {
			t.Errorf("%s: exit code %d: %s", flags, code, stderr)
		}
	}
}

// A refusal would lead the operator to correct the name, and so to start without the data.
func TestDirectoryThatExistsMayHaveAnyName(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Mkdir("node-$ID", 0o700); err != nil {
		t.Fatal(err)
	}
	for dir, want := range map[string]int{"node-$ID": 0, "node-$ID/data": 0, "node-$ID/$DIR": 2} {
		if code, _, stderr := raftcask(t, "", "serve", "--check", "--data", dir); code != want {
			t.Errorf("%s: exit code %d: %s", dir, code, stderr)
		}
	}
}

func TestCheckRefusesTheLeftoversOfATemplate(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, flag := range []string{
		"redeliver=${QUEUES}", "redeliver=celery,$queues", "redeliver=$(NS):queue:*", `redeliver=["queue:*"]`, "redeliver=[queue:* celery*]",
		"redeliver=[]", "redeliver={{.Values.queues}}", "redeliver=%QUEUES%", "redeliver=<nil>", "redeliver=None",
		"sentinel-name=${NAME}", "data=node-$ID", "data=<no value>/data", "audit-log={{ dir }}.log",
	} {
		code, _, stderr := raftcask(t, "", "serve", "--check", "--"+flag)
		if code != 2 || !strings.Contains(stderr, "leftover of a template") {
			t.Errorf("%s: exit code %d: %s", flag, code, stderr)
		}
	}
	for _, flag := range []string{"redeliver={app}:queue:*", "redeliver=[a-z]*[0-9]", `redeliver=\$JOBS`, "data=100%/a$", "resp-addr=[::1]:7379"} {
		code, _, stderr := raftcask(t, "", "serve", "--check", "--"+flag)
		if code != 0 {
			t.Errorf("%s: exit code %d: %s", flag, code, stderr)
		}
	}
}

package program

import (
	"strings"
	"testing"
)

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

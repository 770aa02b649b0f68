package dispatch

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

func TestWhoAdministersIsInTheLog(t *testing.T) {
	var log strings.Builder
	c := connect(t, newDispatcher(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, newFake("")))
	for _, line := range []string{
		"SET k v", "FLUSHALL", "RAFTCASK STATUS", "raftcask remove n3", "ACL SETUSER bob >secret <secret", "AUTH eve x",
		"CONFIG SET requirepass secret", "CONFIG GET a", "RAFTCASK REPLACE n1 n2 AGAIN", "RAFTCASK REPLACE n1 n2 AGAIN",
	} {
		c.ask(line, "")
	}
	got := log.String()
	if strings.Count(got, "msg=audit event=") != 6 || strings.Contains(got, "secret") || strings.Count(got, "client="+somewhere.String()) != 6 ||
		!strings.Contains(got, "command=FLUSHALL") || !strings.Contains(got, `command="raftcask remove n3"`) || !strings.Contains(got, "user=eve") {
		t.Errorf("want the FLUSHALL, the removal, the replacement once, the new user, the setting and the failed login with the client's address, got\n%s", got)
	}
}

// TestFailedLoginsDoNotFillTheLog: only an audit log of its own gets every one.
func TestFailedLoginsDoNotFillTheLog(t *testing.T) {
	for own, want := range map[bool]int{false: 3, true: 6} {
		var log strings.Builder
		cfg := Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}
		if own {
			cfg.Audit = slog.New(slog.NewTextHandler(&log, nil))
		}
		c := connect(t, newDispatcher(cfg, newFake("")))
		for range 6 {
			c.ask("AUTH eve x", "(error) WRONGPASS")
		}
		c.ask("FLUSHALL", "OK")
		if got := log.String(); strings.Count(got, "failed login") != want || !strings.Contains(got, "FLUSHALL") {
			t.Errorf("want %d failed logins and the FLUSHALL, got\n%s", want, got)
		}
	}
}

// electing refuses its first commands about the node, as a node without a leader does.
type electing struct {
	*fakeCluster
	refusals int
}

func (e *electing) Server(context.Context, command.Call) command.Reply {
	if e.refusals--; e.refusals >= 0 {
		return command.NoLeader()
	}
	return command.Simple("OK")
}

func TestHeldChangeOfAUserIsOneLineInTheAuditLog(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, _ *Dispatcher) {
		var log strings.Builder
		cfg := Config{LeaderWait: testWait, Audit: slog.New(slog.NewTextHandler(&log, nil))}
		connect(t, dispatcherOf(cfg, &electing{f, 5})).ask("ACL DELUSER bob", "OK")
		if lines := strings.Count(log.String(), "event=administration"); lines != 1 {
			t.Errorf("the audit log has %d lines, want 1", lines)
		}
	})
}

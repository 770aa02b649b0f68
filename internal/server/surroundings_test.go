package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestAuditLogThatHangsStopsNoCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	var main strings.Builder
	log, dropped, err := newAuditLog(path, slog.New(slog.NewTextHandler(&main, nil)))
	if err != nil {
		t.Fatal(err)
	}
	events := 0
	for ; dropped() == 0; events++ {
		log.Info("audit", "event", events, "command", strings.Repeat("x", 10000))
	}
	if !strings.Contains(main.String(), fmt.Sprintf(`\"event\":%d,`, events-1)) {
		t.Errorf("the line that found no room is not in the log: %.200s", &main)
	}
	reader, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	lines := bufio.NewScanner(reader)
	for i := range events - 1 {
		if !lines.Scan() || !strings.Contains(lines.Text(), fmt.Sprintf(`"event":%d,`, i)) {
			t.Fatalf("line %d is %.80s, %v", i, lines.Text(), lines.Err())
		}
	}
}

func TestNodeWaitsForItsOwnName(t *testing.T) {
	const unknown = "n1..test" // malformed, so no name server is asked
	cfg := Config{
		Policy: testPolicy(),
		Resp:   Address{Bind: "localhost:1", Advertise: "lb:1"}, Peer: Address{Bind: "127.0.0.1:2", Advertise: unknown + ":2"}, Gossip: Address{Bind: ":3"},
	}
	names := cfg.ownNames()
	if want := []ownName{{"--resp-addr", "localhost", true}, {"--peer-advertise", unknown, false}}; !slices.Equal(names, want) {
		t.Fatalf("got %v, want %v", names, want)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var said string
	log := slog.New(slog.NewTextHandler(writerFunc(func(line []byte) (int, error) {
		said = string(line)
		cancel()
		return len(line), nil
	}), nil))
	if err := awaitNames(ctx, log, names); !errors.Is(err, context.Canceled) || !strings.Contains(said, "--peer-advertise") {
		t.Errorf("got %v after %q", err, said)
	}
}

func TestUnreadableKeyIsNotBlamedOnTheDataDirectory(t *testing.T) {
	err := explain(Config{DataDir: "d"}, errors.Join(settingError{fmt.Errorf("--tls-key: %w", fs.ErrPermission)}))
	if err.Error() != "--tls-key: permission denied" {
		t.Error(err)
	}
}

func TestBudgetsFollowTheLimitOfTheMemory(t *testing.T) {
	for limit, want := range map[int64][2]int64{0: {128, 256}, 256: {64, 32}, 512: {128, 64}, 4096: {256, 512}, 65536: {512, 1024}} {
		if clients, script := budgets(limit << 20); [2]int64{clients >> 20, script >> 20} != want {
			t.Errorf("%d MiB: clients get %d, a script %d", limit, clients>>20, script>>20)
		}
	}
}

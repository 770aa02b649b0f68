package integration

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestBitmapOf64MiBSurvivesMovesAndBackups(t *testing.T) {
	t.Parallel()
	to, source, back := startWithAPI(t, 1).Nodes[0], startSource(t), startSource(t)
	mustAll(t, source.Redis, "SETBIT seen 7 1", "SETBIT seen 290000789 1", "SETBIT seen 401000000 1", "EXPIRE seen 10000")
	move := harness.StartMove(t, "import", source.url(), "--addr", to.Resp)
	move.Expect(moveReady)
	mustAll(t, source.Redis, "SETBIT seen 290000789 0", "SETBIT seen 536870911 1")
	move.CutOver(0, moveEqual)

	dir := filepath.Join(t.TempDir(), "backup")
	harness.MustCLI(t, time.Minute, "backup", dir, "--addr", to.Resp)
	to.Ask("DEL", "seen")
	harness.MustCLI(t, time.Minute, "restore", dir, "--key", "seen", "--addr", to.Resp)
	wantExit(t, to, 0, "exported 1 key", "export", "redis://"+back.addr)
	for _, bit := range []string{"7", "401000000", "536870911"} {
		if got := back.Do("GETBIT", "seen", bit); got != int64(1) {
			t.Errorf("bit %s is %v", bit, got)
		}
	}
	if count, ttl := back.Do("BITCOUNT", "seen"), back.Do("TTL", "seen"); count != int64(3) || ttl.(int64) <= 0 {
		t.Errorf("%v bits are set, and the TTL is %v", count, ttl)
	}
}

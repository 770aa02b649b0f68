package harness

import (
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

// FreeAddr is rig.FreeAddr.
func FreeAddr(t testing.TB) string {
	t.Helper()
	return rig.FreeAddr(t)
}

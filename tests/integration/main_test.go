package integration

import (
	"os"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestMain names the scenarios of make test. They must need nothing but Go.
func TestMain(m *testing.M) {
	os.Exit(harness.Main(m,
		TestTransactionsAndLocksWhileLeadersDie,
		TestRealDataThroughDeath,
		TestLeadersStopWithoutLosingAWrite,
		TestBackupBecomesAClusterAgain,
		TestOneConfigurationServesEveryStart,
	))
}

package cluster

import (
	"errors"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

func TestRecoveryRefusesAHalfHealedDirectory(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, nil)
		c.write("a part", "1")
		c.kill(n)
		identity, err := datadir.OpenIdentity(vfs.OS(), n.cfg.Dir, "")
		must(t, err)
		must(t, identity.Update(func(id *datadir.Identity) error {
			id.Healing = &datadir.Healing{Fault: datadir.Damaged, Old: "n1~old"}
			return nil
		}))
		if _, err := new(datadir.Computer).Recover(n.cfg.Dir); !errors.Is(err, ErrIdentity) || !strings.Contains(err.Error(), datadir.AsideDir(n.cfg.Dir, "n1~old")) {
			t.Errorf("the recovery ends with %v", err)
		}
	})
}

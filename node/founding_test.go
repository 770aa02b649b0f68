package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func awaitVoters(t *testing.T, n *Node, voters string) {
	t.Helper()
	rig.Eventually(t, func() error {
		members, err := n.Client().Do(t.Context(), "RAFTCASK", "MEMBERS")
		if !strings.Contains(strings.ReplaceAll(fmt.Sprint(members), `\`, ""), `"voters":`+voters) {
			return errors.Join(fmt.Errorf("the members are %v", members), err)
		}
		return nil
	})
}

func TestTwoSeedsWithoutTheirVolumesFoundNoSecondCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("waits until five nodes vote")
	}
	t.Parallel()
	all := append(copies(t), copies(t)[:2]...)
	for i := range all {
		all[i].Join, all[i].Settings["replace-after"] = all[0].Join[:2], "1s"
	}
	nodes := startAll(t, all)
	wantCount(t, nodes[0], 1)
	awaitVoters(t, nodes[4], "5")
	for i := range 2 {
		must(t, nodes[i].Close())
		all[i].Dir = t.TempDir()
	}
	wantCount(t, startAll(t, all[:2])[0], 2)
}

func TestOneNodeGrowsToThree(t *testing.T) {
	t.Parallel()
	all := copies(t)
	first := start(t, Config{Dir: all[0].Dir, Logger: all[0].Logger, Settings: all[0].Settings})
	wantCount(t, first, 1)
	must(t, first.Close())
	for i := range all {
		all[i].JoinOnly = true
	}
	wantCount(t, startAll(t, all)[2], 2)
}

func TestRemovedNodeTellsItsProgram(t *testing.T) {
	t.Parallel()
	all := copies(t)
	all[2].Settings["id"] = "third"
	nodes := startAll(t, all)
	rig.Eventually(t, func() error {
		_, refused := nodes[0].Client().Do(t.Context(), "RAFTCASK", "REMOVE", "third")
		soon, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := nodes[2].Wait(soon); !errors.Is(err, errLeft) {
			return errors.Join(errors.New("the node runs on"), refused, err)
		}
		return nil
	})
	wantCause(t, nodes[2].Ready(testContext(t)), "removed")
}

func TestStartEndsWithItsContextWhileItLoadsTheKeys(t *testing.T) {
	t.Parallel()
	cfg := config(t)
	n := start(t, cfg)
	wantCount(t, n, 1)
	must(t, n.Close())
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	canceling := cfg
	canceling.adjust = func(o *settings.Options) {
		o.Host.FS = simdisk.NewFaulty(vfs.OS(), func(op simdisk.Op) *simdisk.Fault {
			if strings.HasSuffix(op.Name, ".seg") {
				cancel()
			}
			return nil
		})
	}
	if _, err := Start(ctx, canceling); !errors.Is(err, context.Canceled) {
		t.Fatalf("Start has returned %v", err)
	}
	wantCount(t, start(t, cfg), 2)
}

func TestSeedsAreWarnedOfASecondCluster(t *testing.T) {
	t.Parallel()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	must(t, err)
	t.Cleanup(func() { _ = log.Close() })
	all := copies(t)
	for i := range all {
		all[i].Join = all[0].Join[:2]
	}
	all[0].Logger = slog.New(slog.NewTextHandler(log, nil))
	seed := startAll(t, all)[0]
	rig.Eventually(t, func() error {
		status, err := seed.Client().Do(t.Context(), "RAFTCASK", "STATUS")
		if !strings.Contains(strings.ReplaceAll(fmt.Sprint(status), `\`, ""), `"founds":true`) {
			return errors.Join(errors.New("the doctor is not told"), err)
		}
		if text, err := os.ReadFile(log.Name()); !strings.Contains(string(text), "set JoinOnly") {
			return errors.Join(errors.New("the log has no warning"), err)
		}
		return nil
	})
}

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
	nodes := found(t, all)
	wantCount(t, nodes[0], 1)
	awaitVoters(t, nodes[4], "5")
	for i := range 2 {
		must(t, nodes[i].Close())
		all[i].Dir = t.TempDir()
	}
	wantCount(t, startAll(t, all[:2])[0], 2)
}

func TestCopiesWithoutTheirVolumesFoundNoSecondCluster(t *testing.T) {
	t.Parallel()
	all := copies(t)
	nodes := found(t, all)
	wantCount(t, nodes[0], 1)
	for _, n := range nodes {
		must(t, n.Close())
	}
	for i, cfg := range all {
		cfg.Dir = t.TempDir()
		nodes[i] = start(t, cfg)
	}
	found(t, copies(t)) // they have as much time as a founding takes
	for _, n := range nodes {
		awaitLack(t, n, "call Init")
	}
	for _, n := range nodes {
		must(t, n.Close())
	}
	wantCount(t, found(t, all)[2], 2) // this Init changes nothing
}

func TestOneNodeGrowsToThreeOnlyWithJoin(t *testing.T) {
	t.Parallel()
	all := copies(t)
	alone := all[0]
	alone.Join = nil
	first := found(t, []Config{alone})[0]
	wantCount(t, first, 1)
	second := start(t, all[1])
	awaitLack(t, second, "with --join "+all[1].Addr)
	must(t, first.Close())

	first = startAll(t, []Config{all[0], all[2]})[0]
	must(t, second.Ready(testContext(t)))
	wantCount(t, second, 2)
	must(t, first.Close())
	_, err := Start(testContext(t), alone)
	wantCause(t, err, "start it with --join "+strings.Join(slices.Sorted(slices.Values(all[0].Join[1:])), ","))
}

func TestInitEndsWithItsNode(t *testing.T) {
	t.Parallel()
	n := start(t, copies(t)[0])
	ended := make(chan error)
	go func() { ended <- n.Init(testContext(t)) }()
	must(t, n.Close())
	wantCause(t, <-ended, "closed")
}

func TestRemovedNodeTellsItsProgram(t *testing.T) {
	t.Parallel()
	all := copies(t)
	all[2].Settings["id"] = "third"
	nodes := found(t, all)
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

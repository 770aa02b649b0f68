package node

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Write makes the disk the home of the program's log.
func (d *disk) Write(line []byte) (int, error) {
	if d.hangs.Load() {
		<-d.answers
	}
	return len(line), nil
}

func TestNodeEndsIfItsDiskHangsWhileTheLevelRises(t *testing.T) {
	if testing.Short() {
		t.Skip("a disk may hang for 10 s")
	}
	t.Parallel()
	cfg, answers := config(t), make(chan struct{})
	cfg.Settings["stop-timeout"] = "1s"
	cfg.adjust = func(o *settings.Options) {
		o.Host.FS = simdisk.NewFaulty(vfs.OS(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync && promisesKnownLevel(op.Name) {
				<-answers
			}
			return nil
		})
	}
	n := start(t, cfg)
	defer func() {
		close(answers)
		<-n.released
	}()
	wantCause(t, n.Wait(testContext(t)), "the disk does not answer")
}

func promisesKnownLevel(file string) bool {
	var id datadir.Identity
	data, _ := os.ReadFile(file)
	return strings.Contains(file, datadir.IdentityFile) && json.Unmarshal(data, &id) == nil && id.Format == keyspace.KnownLevel
}

func TestNodeWhoseDiskAndLogHangReleasesItsClients(t *testing.T) {
	if testing.Short() {
		t.Skip("a disk may hang for 10 s")
	}
	t.Parallel()
	for cause, end := range map[string]func(*testing.T, *Node) error{
		"the disk does not answer": func(t *testing.T, n *Node) error {
			_ = n.Client().Set(testContext(t), "doubtful", nil) // it ends the node
			return n.Wait(testContext(t))
		},
		"stop-timeout": func(_ *testing.T, n *Node) error { return n.Close() },
	} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			cfg, sick := config(t), &disk{answers: make(chan struct{})}
			cfg.adjust, cfg.Logger, cfg.Settings["stop-timeout"] = sick.install, slog.New(slog.NewTextHandler(sick, nil)), "1s"
			ports := []string{"resp-addr", "sentinel-addr", "http-addr", "etcd-addr", "peer-addr", "gossip-addr"}
			for _, port := range ports {
				cfg.Settings[port] = rig.FreeAddr(t)
			}
			n := start(t, cfg)
			wantCount(t, n, 1)
			subscriber, err := net.Dial("tcp", n.Addr("resp-addr"))
			must(t, err)
			defer subscriber.Close()
			must(t, subscriber.SetDeadline(time.Now().Add(time.Minute)))
			fmt.Fprint(subscriber, "SUBSCRIBE news\r\n")
			_, err = rig.ReadReply(bufio.NewReader(subscriber))
			must(t, err)
			popped := make(chan error, 1)
			go func() {
				_, err := n.Client().Do(t.Context(), "BLPOP", "jobs", 0)
				popped <- err
			}()

			sick.hangs.Store(true)
			defer func() {
				close(sick.answers)
				<-n.released
			}()
			wantCause(t, end(t, n), cause)
			if _, err := io.ReadAll(subscriber); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Error("the subscriber still waits")
			}
			rig.Holds(t, "the program's pop returns", func() bool { return len(popped) > 0 })
			for _, port := range ports {
				rig.Holds(t, port+" refuses connections", func() bool {
					conn, err := net.Dial("tcp", cfg.Settings[port])
					if err == nil {
						conn.Close()
					}
					return err != nil
				})
			}
		})
	}
}

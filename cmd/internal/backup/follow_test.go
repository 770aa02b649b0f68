package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// followed is a continuous backup on a simulated disk.
type followed struct {
	t    *testing.T
	disk *simdisk.Mem
	fail func(simdisk.Op) bool // chooses the next operation that fails
}

func (d *followed) must(err error) {
	if d.t.Helper(); err != nil {
		d.t.Fatal(err)
	}
}

// run is one run of --follow. It returns the error of work.
func (d *followed) run(work func(f *directory) error) error {
	on := new(cli.Computer)
	on.FS = simdisk.NewFaulty(d.disk, func(op simdisk.Op) *simdisk.Fault {
		if d.fail == nil || !d.fail(op) {
			return nil
		}
		if d.fail = nil; op.Kind == simdisk.OpSync || op.Kind == simdisk.OpSyncDir {
			d.disk.FailSync(op.Name)
		}
		return &simdisk.Fault{Err: syscall.EIO}
	})
	f := &directory{on: on, dir: "/backup", follow: true, say: d.t.Logf}
	d.must(f.open())
	err := work(f)
	d.must(f.close(d.t.Context()))
	return err
}

func beginLog(f *directory) error {
	return errors.Join(f.join(context.Background(), greeting{ClusterID: "id"}), f.log.begin(1))
}

// addBase gives a whole copy its name, as makeBase does.
func addBase(f *directory) error {
	h := f.log.continuous
	return errors.Join(h.fs.MkdirAll(h.path(base{1, 1000}.name())), h.fs.SyncDir(h.dir))
}

func appendEntries(f *directory, n int) error {
	var records []byte
	last := entrylog.Record{Index: f.log.index, Term: 1, Time: 2000}
	for range n {
		last.Index++
		records = entrylog.Append(records, last)
	}
	return f.log.write(records, last)
}

func TestBackupThatGoesOnAfterAFailedSyncOutlivesAPowerCut(t *testing.T) {
	for _, failing := range []simdisk.OpKind{simdisk.OpSyncDir, simdisk.OpSync} {
		d := &followed{t: t, disk: simdisk.NewMem()}
		err := d.run(func(f *directory) error {
			d.must(beginLog(f))
			d.fail = func(op simdisk.Op) bool { return op.Kind == failing }
			return errors.Join(addBase(f), appendEntries(f, 300))
		})
		if !errors.Is(err, syscall.EIO) {
			t.Fatalf("the first run ends with %v", err)
		}
		d.must(d.run(func(f *directory) error { return appendEntries(f, 1000) }))

		var on cli.Computer
		on.FS = d.disk.CrashClone(nil)
		h, err := readContinuous(&on, "/backup")
		if err != nil || !h.restorable() {
			t.Fatalf("after a failed %v, nothing can be restored: %v", failing, err)
		}
		var last uint64
		if _, err := h.scan(h.logs[0], func(r entrylog.Record) error { last = r.Index; return nil }); last != 1301 {
			t.Errorf("after a failed %v, the log ends with entry %d: %v", failing, last, err)
		}
	}
}

func TestBackupGoesOnWhereItWasAfterAFailedLookAtItsMarker(t *testing.T) {
	d := &followed{t: t, disk: simdisk.NewMem()}
	d.must(d.run(func(f *directory) error {
		return errors.Join(beginLog(f), addBase(f), appendEntries(f, 10))
	}))
	looks := 0
	d.fail = func(op simdisk.Op) bool {
		if strings.HasSuffix(op.Name, markerFile) {
			looks++
		}
		return looks == 2
	}
	d.must(d.run(func(f *directory) error {
		if d.fail != nil || f.log.continuous.cluster != "id" || f.log.index != 11 {
			t.Errorf("after %d looks, the run goes on with cluster %q after entry %d", looks, f.log.continuous.cluster, f.log.index)
		}
		return nil
	}))
}

// serveLog answers as a node whose log has the entries after oldest, up to entry 20.
func serveLog(conn net.Conn, oldest uint64) {
	defer conn.Close()
	bulk := func(s string) string { return fmt.Sprintf("$%d\r\n%s", len(s), s) }
	for in := bufio.NewReader(conn); ; {
		var n int
		if _, err := fmt.Fscanf(in, "*%d\n", &n); err != nil {
			return
		}
		args := make([]string, n)
		for i := range args {
			_, _ = fmt.Fscanf(in, "$%d\n%s\n", &n, &args[i])
		}
		var after uint64
		line, reply := strings.Join(args, " "), "+OK"
		switch _, err := fmt.Sscanf(line, "RAFTCASK BACKUP-LOG %d", &after); {
		case line == "RAFTCASK BACKUP-FOLLOW":
			reply = bulk(`{"cluster_id":"id","index":20}`)
		case err != nil:
		case after < oldest:
			reply = "-TOOOLD"
		case after < 20:
			reply = bulk(string(entrylog.Append(nil, entrylog.Record{Index: after + 1, Term: 1, Time: 2000})))
		}
		_, _ = io.WriteString(conn, reply+"\r\n")
	}
}

func TestBackupHasNoGapIfTheNodeWithItsEntriesIsBrieflyDown(t *testing.T) {
	for down, wantGap := range map[time.Duration]bool{5 * time.Second: false, time.Hour: true} {
		vtime.Test(t, func(t *testing.T) {
			d, began := &followed{t: t, disk: simdisk.NewMem()}, time.Now()
			dial := func(_ context.Context, _, addr string) (net.Conn, error) {
				if addr == "long:1" && time.Since(began) < down {
					return nil, syscall.ECONNREFUSED
				}
				near, far := net.Pipe()
				go serveLog(far, map[string]uint64{"long:1": 1, "short:1": 15}[addr])
				return near, nil
			}
			d.must(d.run(func(f *directory) error {
				d.must(errors.Join(beginLog(f), appendEntries(f, 10)))
				var said strings.Builder
				run := &follower{dest: f, stderr: &said, options: client.Options{Addrs: []string{"long:1", "short:1"}, Timeout: 10 * time.Second, Dialer: dial}}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				err := run.copyLog(ctx)
				if strings.Contains(said.String(), "GAP") != wantGap || f.log.index != 20 {
					t.Errorf("with a node down for %s, the backup ends with entry %d, and says:\n%s", down, f.log.index, &said)
				}
				return err
			}))
		})
	}
}

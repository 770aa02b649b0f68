package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const (
	address = "s3://backups/prod"
	day     = 24 * time.Hour
)

// world is a bucket in virtual time. Every connection leads to it, whatever the settings say.
type world struct {
	*rig.MemoryS3
	t     *testing.T
	conns chan net.Conn
	// fault sees each request first, and reports whether it has answered.
	fault atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]
	said  strings.Builder
}

func inWorld(t *testing.T, run func(w *world)) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	for _, variable := range rig.S3Env("http://127.0.0.1:1", t.TempDir()) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	vtime.Test(t, func(t *testing.T) {
		w := &world{MemoryS3: new(rig.MemoryS3), t: t, conns: make(chan net.Conn)}
		server := &http.Server{Handler: w}
		go func() { _ = server.Serve(w) }()
		defer server.Close()
		defer time.Sleep(time.Minute) // the idle connections end
		run(w)
	})
}

func (w *world) Accept() (net.Conn, error) {
	if conn, open := <-w.conns; open {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (w *world) Close() error   { close(w.conns); return nil }
func (w *world) Addr() net.Addr { return new(net.TCPAddr) }

func (w *world) ServeHTTP(out http.ResponseWriter, r *http.Request) {
	if fault := w.fault.Load(); fault == nil || !(*fault)(out, r) {
		w.MemoryS3.ServeHTTP(out, r)
	}
}

func (w *world) intercept(fault func(http.ResponseWriter, *http.Request) bool) { w.fault.Store(&fault) }

func (w *world) access() access {
	return access{s3.Options{Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		w.conns <- far
		return near, nil
	}}}
}

func (w *world) command(stderr io.Writer) *cobra.Command {
	cmd := new(cobra.Command)
	cmd.SetContext(w.t.Context())
	cmd.SetErr(stderr)
	return cmd
}

func (w *world) must(err error) {
	if w.t.Helper(); err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) wantText(got any, want string) {
	if w.t.Helper(); !strings.Contains(fmt.Sprint(got), want) {
		w.t.Fatalf("got %v, want %q", got, want)
	}
}

// oneKey is a cluster whose only key has the cluster's id and the number of its last entry.
type oneKey struct {
	id    string
	index uint64
	keep  time.Duration // its --keep
	owner string        // its --owner
	to    *seal.Recipients
}

func (c *oneKey) state() string { return fmt.Sprint(c.id, " ", c.index) }

func (c *oneKey) record(flushes bool) entrylog.Record {
	var batch engine.Batch
	batch.Reset(1, time.Now().UnixMilli())
	if flushes {
		batch.DeleteAll()
	}
	_ = batch.Put([]byte("state"), []byte(c.state()), 0)
	return entrylog.Record{Index: c.index, Term: 1, Time: time.Now().UnixMilli(), Data: batch.Bytes()}
}

// archive returns that of a real store with the cluster's state.
func (w *world) archive(c *oneKey) string {
	options := quiet(w.t.Context())
	options.FS, options.Replicated = simdisk.NewMem(), true
	store, err := engine.Open("/store", options)
	w.must(err)
	defer store.Close()
	w.must(errors.Join(store.SkipTo(c.index-1), store.Append([]engine.Entry{entryOf(c.record(false))}), store.Commit(c.index)))
	checkpoint, err := store.Checkpoint()
	w.must(err)
	defer checkpoint.Release()
	description, err := checkpoint.Describe()
	w.must(err)
	remote := engine.RemoteCheckpoint{Description: description, Read: func(segment uint32, p []byte, offset int64) error {
		_, err := checkpoint.ReadSegment(segment, p, offset)
		return err
	}}
	var out strings.Builder
	_, err = remote.Archive(w.t.Context(), &out)
	w.must(err)
	return out.String()
}

// running is one run of a cluster's backup.
type running struct {
	*inBucket
	w *world
	c *oneKey
}

func (w *world) tryStart(c *oneKey, follow bool) (running, error) {
	if c.to == nil {
		c.to = new(seal.Recipients)
	}
	j := &job{access: w.access(), dest: address, owner: c.owner, keep: c.keep, follow: follow, to: c.to}
	b, err := j.openBucket(w.command(&w.said), new(client.Options))
	w.must(err)
	if err = b.join(w.t.Context(), greeting{ClusterID: c.id, Index: c.index}); err != nil {
		return running{}, errors.Join(err, b.close(w.t.Context()))
	}
	if _, _, begun := b.end(); follow && !begun {
		err = b.begin(w.t.Context(), c.index)
	}
	return running{b, w, c}, err
}

func (w *world) start(c *oneKey, follow bool) running {
	w.t.Helper()
	r, err := w.tryStart(c, follow)
	w.must(err)
	return r
}

func (r running) stop() { r.w.must(r.close(r.w.t.Context())) }

// log makes and stores one write.
func (r running) log(flushes bool) {
	time.Sleep(time.Second)
	r.c.index++
	record := r.c.record(flushes)
	r.w.must(r.write(r.w.t.Context(), entrylog.Append(nil, record), record))
}

func (r running) upload(archive string) error {
	_, err := r.storeBase(r.w.t.Context(), bucket.Base{Index: r.c.index, Millis: time.Now().UnixMilli()}, "node", func(out io.Writer) error {
		_, err := io.WriteString(out, archive)
		return err
	})
	return err
}

// reconcile does what a follower does once a minute.
func (r running) reconcile() {
	r.w.t.Helper()
	wantsBase, err := r.audit(r.w.t.Context(), false)
	r.w.must(err)
	if last, restorable, _ := r.newest(); wantsBase || !restorable || time.Since(time.UnixMilli(last.millis)) >= baseEvery {
		r.w.must(r.upload(r.w.archive(r.c)))
	}
	r.w.must(r.prune(r.w.t.Context()))
}

// backUp makes one write, and a backup without a log.
func (w *world) backUp(c *oneKey) {
	w.t.Helper()
	time.Sleep(time.Second)
	c.index++
	r := w.start(c, false)
	defer r.stop()
	w.must(r.upload(w.archive(c)))
	w.must(r.prune(w.t.Context()))
}

func (w *world) origin(name string) origin {
	return origin{access: w.access(), name: name, identities: new(seal.Identities)}
}

// restore returns the state in a restored data directory.
func (w *world) restore(src origin, until target) (string, error) {
	dir := w.t.TempDir()
	defer os.RemoveAll(dir)
	if _, err := restoreFrom(w.command(&w.said), src, dir, "", until); err != nil {
		return "", err
	}
	store, err := engine.OpenReadOnly(filepath.Join(datadir.Group(dir), "cask"), quiet(w.t.Context()))
	w.must(err)
	defer store.Close()
	return fmt.Sprint(valueOf(evaluate(store, 0, []any{"GET", "state"}))), nil
}

func (w *world) wantRestored(c *oneKey) {
	w.t.Helper()
	if got, err := w.restore(w.origin(address), latest); got != c.state() {
		w.t.Fatalf("the restore gives %q, %v; want %q", got, err, c.state())
	}
}

func (w *world) wantRefused(src origin, until target, why string) {
	w.t.Helper()
	_, err := w.restore(src, until)
	w.wantText(err, why)
}

// justAfter returns the moment that has all writes up to a time.
func justAfter(at time.Time) target { return target{index: latest.index, millis: at.UnixMilli() + 1} }

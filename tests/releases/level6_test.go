package releases

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"filippo.io/age"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/leaseclock"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// levelSix is what a release with feature level 6 stores beside that of level 5: a sorted set with
// a write buffer, a user whose rule names RAFTCASK FINALIZE, and a lease clock that rests. Such a
// release also backs up to an encrypted bucket.
type levelSix struct {
	Replies map[string]string // digests of reads in collectionsDB
}

const (
	finalizeRule = "+raftcask|finalize"
	// bucketsDir has the objects of bucketURL as files.
	bucketsDir, bucketURL = "s3", "s3://backups/prod"
	// bucketKey is the file with the private key, which was made for this test.
	bucketKey = "key.txt"
)

func (s *stored) storeLevelSix(t *testing.T, p program, n *node) {
	c, six := n.client(t), &levelSix{Replies: map[string]string{}}
	do := func(format string, args ...any) { must(t, ask(t, c, fmt.Sprintf(format, args...)).Err()) }
	do("ACL SETUSER upgrader on >example-password %s", finalizeRule)
	do("SELECT %d", collectionsDB)
	var members strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&members, " %d m%d", i*7%1000, i)
	}
	do("ZADD buffered %s", &members)
	for i := range 40 { // the last of these changes stay in the buffer
		do("ZINCRBY buffered 100.5 m%d", i*71)
		do("ZREM buffered m%d", i*71+1)
	}
	for _, read := range []string{"ZRANGE buffered 0 -1 WITHSCORES", "ZCOUNT buffered 100 700", "ZRANK buffered m2769"} {
		six.Replies[read] = digestOf(replyTo(t, c, read))
	}
	s.LevelSix = six
}

func (six *levelSix) want(t *testing.T, n *node) {
	t.Helper()
	c := n.client(t)
	if user := replyTo(t, c, "ACL GETUSER upgrader"); !strings.Contains(user, finalizeRule) || !strings.Contains(user, "[on") {
		t.Errorf("the user who may finalize is %s", user)
	}
	must(t, ask(t, c, fmt.Sprint("SELECT ", collectionsDB)).Err())
	for _, read := range slices.Sorted(maps.Keys(six.Replies)) {
		if got := digestOf(replyTo(t, c, read)); got != six.Replies[read] {
			t.Errorf("%s returns %s, want %s", read, got, six.Replies[read])
		}
	}
}

// leaseClockOf looks into the directory of a node, which may be running.
func leaseClockOf(n *node) (leaseclock.Clock, error) {
	store, err := engine.OpenReadOnly(filepath.Join(n.dir, "groups", "0000", "cask"), nil)
	if err != nil {
		return leaseclock.Clock{}, err
	}
	defer store.Close()
	record, err := store.Get(keyspace.LeaseClock)
	if err != nil {
		return leaseclock.Clock{}, err
	}
	return leaseclock.Parse(record)
}

// withBucket starts an S3 server on an archive's objects. It returns a maker of commands that
// reach only this server.
func (p program) withBucket(t *testing.T, home string) func(args ...string) *exec.Cmd {
	dir, addr := filepath.Join(home, bucketsDir), harness.FreeAddr(t)
	must(t, os.MkdirAll(filepath.Join(dir, "backups"), 0o700))
	server, err := rig.StartS3(t.Context(), addr, dir)
	must(t, err)
	t.Cleanup(func() { _ = server.Kill() }) // it may have ended
	must(t, os.Remove(dir+".log"))          // or it would become a part of the archive
	return func(args ...string) *exec.Cmd {
		cmd := p.command(t.Context(), args...)
		cmd.Env, cmd.Stderr = rig.S3Env("http://"+addr, binDir), t.Output()
		return cmd
	}
}

// followToBucket starts an encrypted continuous backup. The function that it returns ends it.
func (p program) followToBucket(t *testing.T, n *node, home string) (stop func()) {
	key, err := age.GenerateX25519Identity()
	must(t, err)
	must(t, os.WriteFile(filepath.Join(home, bucketKey), []byte(key.String()+"\n"), 0o600))
	cmd := p.withBucket(t, home)("backup", bucketURL, "--follow", "--encrypt-to", key.Recipient().String(), "--addr", n.resp)
	must(t, cmd.Start())
	eventually(t, func() error {
		if copies, _ := filepath.Glob(filepath.Join(home, bucketsDir, "backups", "prod", "*", "base-*")); len(copies) == 0 {
			return errors.New("the bucket has no whole copy")
		}
		return nil
	})
	return func() { must(t, errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait())) }
}

func TestEncryptedBucketsRestoreWhole(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelSix == nil {
			return
		}
		command := p.withBucket(t, home)
		must(t, command("inspect", bucketURL).Run())
		restore := func(keys contents, flags ...string) {
			flags = append(flags, "--identity", filepath.Join(home, bucketKey))
			wantWhole(t, p.restoreFromBucket(t, command, bucketURL, flags...), want, keys)
		}
		restore(want.Backup, "--until", fmt.Sprint(want.LevelOne.Until))
		restore(want.Cluster)
	})
}

func TestRestingLeaseClockOpens(t *testing.T) {
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelSix == nil {
			return
		}
		clock, err := leaseClockOf(&node{dir: filepath.Join(home, "n1")})
		if err != nil || clock.Rest == 0 {
			t.Errorf("the lease clock is %+v, %v; want one that rests", clock, err)
		}
	})
}

package integration

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	mathrand "math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const inBucket = "s3://backups/prod"

// bucketTest is a cluster, a bucket, and a pair of keys.
type bucketTest struct {
	*harness.S3
	t              *testing.T
	c              *harness.Cluster
	public, secret string // a key, and the file with its identity
	unused         string // a directory that must never exist
}

func startBucketTest(t *testing.T, nodes int, flags ...string) *bucketTest {
	t.Parallel()
	b := &bucketTest{S3: harness.StartS3(t), t: t, c: harness.StartCluster(t, nodes, flags...)}
	awaitChanges(t, b.c.Leader())
	b.public, b.secret = b.newKey()
	b.unused = filepath.Join(b.c.Dir, "unused")
	t.Cleanup(func() {
		if _, err := os.Stat(b.unused); err == nil {
			t.Error("a refused restore has left its directory")
		}
	})
	return b
}

func (b *bucketTest) must(err error) {
	if b.t.Helper(); err != nil {
		b.t.Fatal(err)
	}
}

func (b *bucketTest) newKey() (public, file string) {
	identity, err := age.GenerateX25519Identity()
	b.must(err)
	file = filepath.Join(b.c.Dir, rand.Text())
	b.must(os.WriteFile(file, []byte(identity.String()+"\n"), 0o600))
	return identity.Recipient().String(), file
}

func (b *bucketTest) backupArgs(flags ...string) []string {
	return append([]string{"backup", inBucket, "--addr", b.c.AddrList(), "--encrypt-to", b.public, "--full-speed"}, flags...)
}

// backUp makes one backup, and returns its last entry and what it has uploaded.
func (b *bucketTest) backUp(flags ...string) (index string, uploaded int) {
	b.t.Helper()
	out := b.MustSay(0, "uploaded_bytes", b.backupArgs(append(flags, "--output", "json")...)...)
	var r struct {
		Index    uint64
		Uploaded int `json:"uploaded_bytes"`
	}
	b.must(json.NewDecoder(strings.NewReader(out)).Decode(&r))
	return fmt.Sprint(r.Index), r.Uploaded
}

func (b *bucketTest) stop(run *harness.CLI) {
	b.t.Helper()
	b.must(run.Signal(syscall.SIGTERM))
	if o, err := run.Finish(time.Minute); err != nil || o.Code != 0 {
		b.t.Fatal(o, err)
	}
}

// restore starts the only node of a new cluster.
func (b *bucketTest) restore(flags ...string) *harness.Node {
	b.t.Helper()
	n := harness.NewNode(b.t, b.c.Dir, "r"+rand.Text()[:6])
	b.MustSay(0, "holds", append([]string{"restore", inBucket, n.Data, "--id", n.ID, "--identity", b.secret}, flags...)...)
	n.Start()
	n.WaitReady()
	return n
}

// awaitLag waits until the cluster's lag, in seconds, is as wanted.
func (b *bucketTest) awaitLag(what string, want func(lag float64) bool) {
	b.t.Helper()
	harness.Eventually(b.t, 2*time.Minute, what, func() error {
		var lags []float64
		for _, n := range b.c.Nodes {
			if lag, found := n.Metric("raftcask_backup_lag_seconds"); found && lag >= 0 {
				lags = append(lags, lag)
			}
		}
		if len(lags) == 0 || !want(slices.Min(lags)) {
			return fmt.Errorf("the lags are %v", lags)
		}
		return nil
	})
}

// awaitStored waits until the nodes say that the backup has all writes up to now.
func (b *bucketTest) awaitStored() {
	b.t.Helper()
	for _, n := range b.c.Nodes { // a node tells the lag behind its own log
		b.c.WaitCaughtUp(n, time.Minute)
	}
	began := time.Now()
	var asked time.Duration // before the lags are read, so that a slow answer cannot satisfy the test
	b.awaitLag("the backup catches up", func(lag float64) bool {
		stored := lag < asked.Seconds()
		asked = time.Since(began)
		return stored
	})
}

// writeRandom writes values of 64 KiB that cannot be compressed.
func writeRandom(t *testing.T, n *harness.Node, prefix string, count int) {
	value := make([]byte, 64<<10)
	for i := range count {
		_, _ = rand.Read(value)
		harness.Eventually(t, time.Minute, "a write", func() error {
			err, _ := n.Ask("SET", fmt.Sprint(prefix, i), string(value)).(error)
			return err
		})
	}
}

func wantSameKeys(t *testing.T, n *harness.Node, want map[string]string) {
	t.Helper()
	if got := harness.ReadAll(t, n); !maps.Equal(got, want) {
		t.Errorf("the restored node has %d keys, and they differ from the %d of that moment", len(got), len(want))
	}
}

// unreliable throttles, delays, loses replies and cuts them off.
func unreliable(seed uint64) harness.S3Fault {
	var mu sync.Mutex
	rng := mathrand.New(mathrand.NewPCG(seed, 0))
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		mu.Lock()
		kind, delay := rng.IntN(20), harness.RandomDuration(rng, 200*time.Millisecond)
		mu.Unlock()
		switch kind {
		case 0:
			harness.S3Error(w, r, http.StatusServiceUnavailable, "SlowDown", "later")
		case 1:
			reply := httptest.NewRecorder()
			server.ServeHTTP(reply, r)
			if reply.Body.Len() > 0 {
				maps.Copy(w.Header(), reply.Header())
				w.WriteHeader(reply.Code)
				_, _ = w.Write(reply.Body.Bytes()[:reply.Body.Len()/2])
				_ = http.NewResponseController(w).Flush()
			}
			panic(http.ErrAbortHandler)
		case 2:
			harness.Sleep(r.Context(), delay)
			fallthrough
		default:
			server.ServeHTTP(w, r)
		}
	}
}

func TestBucketRestoresEachMomentAfterKillsOfTheBackupAndTheStore(t *testing.T) {
	b := startBucketTest(t, 3)
	rng := harness.NewRand(t)
	writeRandom(t, b.c.Leader(), "large", 100)
	b.Break(unreliable(rng.Uint64()))
	follow := func() *harness.CLI { return b.StartCLI(b.backupArgs("--follow")...) }
	run := follow()
	churn := func(rounds int) {
		w := harness.StartWriters(t, b.c, 2)
		for round := range rounds {
			harness.Sleep(t.Context(), harness.RandomDuration(rng, 1200*time.Millisecond))
			if !run.Running() {
				t.Fatal(run.Finish(time.Minute))
			}
			if round%3 == 1 {
				b.Kill()
				w.WaitForProgress(t, 10)
				b.Start()
				continue
			}
			b.must(run.Kill())
			run = follow()
		}
		w.WaitForProgress(t, 10)
		w.Stop()
	}
	churn(4)
	b.awaitStored()
	churn(3)
	leader := b.c.Leader()
	revision, then := awaitChanges(t, leader), harness.ReadAll(t, leader)
	leader.Ask("FLUSHALL")
	churn(3)
	last := harness.ReadAll(t, b.c.Leader())
	b.awaitStored()
	b.must(run.Kill())
	for _, n := range b.c.Nodes {
		n.Kill()
		n.RemoveData()
	}

	b.MustSay(0, "deleted all keys", "inspect", inBucket, "--identity", b.secret)
	wantSameKeys(t, b.restore("--until", revision), then)
	restored := b.restore()
	wantSameKeys(t, restored, last)

	// The restored cluster goes on with the same address, and the old moments stay.
	restored.Ask("SET", "new", "cluster")
	old := inBucket + "/" + filepath.Base(filepath.Dir(b.Objects("prod/*/base-*")[0]))
	again := []string{"backup", inBucket, "--addr", restored.Resp, "--encrypt-to", b.public}
	owner := regexp.MustCompile(`--owner ([\w-]+)`).FindStringSubmatch(b.MustSay(0, "back up once with --owner", again...))[1]
	b.MustSay(0, "backed up", append(again, "--owner", owner)...)
	b.MustSay(0, fmt.Sprintf("holds %d keys", len(last)+1), "restore", inBucket, filepath.Join(b.c.Dir, "new"), "--identity", b.secret)
	b.MustSay(0, "brought back 1 key", "restore", old, "--identity", b.secret, "--until", revision, "--key", "large7", "--addr", restored.Resp)
	if restored.Ask("GET", "large7") != then["large7"] {
		t.Error("the key has come back with another value")
	}
}

func TestBucketKeepsEarlierBackupsAndNoLitter(t *testing.T) {
	b := startBucketTest(t, 1)
	n := b.c.Nodes[0]
	writeRandom(t, n, "first", 100)
	first, all := b.backUp("--keep", "30d")
	between := time.Now().Add(time.Millisecond)
	writeRandom(t, n, "second", 1)
	if _, uploaded := b.backUp(); uploaded > all/20 {
		t.Errorf("after 1 %% has changed, %d of %d bytes are uploaded", uploaded, all)
	}
	place := filepath.Dir(b.Objects("prod/*/base-*")[0])
	foreign := []string{filepath.Join(b.Dir, "prod", "notes"), filepath.Join(place, "base-1-2-3-4-00000000.zst"), b.Objects("prod/*/data/*")[0] + ".copy"}
	for _, name := range foreign {
		b.must(os.WriteFile(name, []byte("mine"), 0o600))
	}

	// A backup is killed at each of its writes in turn.
	for step := int32(1); ; step++ {
		writeRandom(t, n, "third", 1)
		var writes atomic.Int32
		b.Break(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if r.Method == http.MethodGet || writes.Add(1) < step {
				server.ServeHTTP(w, r)
				return
			}
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		})
		run := b.StartCLI(b.backupArgs()...)
		harness.Eventually(t, time.Minute, "the backup reaches the step", func() error {
			if run.Running() && writes.Load() < step {
				return io.ErrNoProgress
			}
			return nil
		})
		b.must(run.Kill())
		b.Break(nil)
		b.MustSay(0, "no damage", "inspect", inBucket)
		if writes.Load() < step {
			break
		}
	}
	b.MustSay(0, "holds 100 keys", "restore", inBucket, filepath.Join(b.c.Dir, "a"), "--identity", b.secret, "--until", first)
	b.MustSay(0, "holds 100 keys", "restore", inBucket, filepath.Join(b.c.Dir, "b"), "--identity", b.secret, "--until", between.Format(time.RFC3339Nano))

	// With a new key, no piece can be used again, and all old ones must go.
	old := b.Objects("prod/*/data/*.age")
	b.public, b.secret = b.newKey()
	b.backUp("--keep", "1ms")
	for _, name := range old {
		if _, err := os.Stat(name); err == nil {
			t.Errorf("%s has stayed", name)
		}
	}
	for _, name := range foreign {
		b.must(os.Remove(name))
	}
	b.backUp() // the bucket remembers --keep
	if bases := b.Objects("prod/*/base-*"); len(bases) != 1 || len(b.Objects("prod/*.lock")) > 0 {
		t.Errorf("there are %q", b.Objects("prod/*/*"))
	}
	wantSameKeys(t, b.restore(), harness.ReadAll(t, n))
}

func TestEncryptedBackupHasNothingInTheClear(t *testing.T) {
	b := startBucketTest(t, 1)
	harness.Need(t, "age", "--version")
	harness.Need(t, "zstd", "--version")
	n := b.c.Nodes[0]
	n.Ask("SET", "telltale-key", "telltale-in-the-copy")
	run := b.StartCLI(b.backupArgs("--follow")...)
	b.awaitStored()
	n.Ask("SET", "other", "telltale-in-the-log")
	b.awaitStored()
	b.stop(run)

	b.must(filepath.WalkDir(b.Dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		sealed, open := bytes.HasPrefix(data, []byte("age-encryption.org/")), entry.Name() == "raftcask.json" || strings.HasPrefix(entry.Name(), "base-")
		if sealed == open || bytes.Contains(data, []byte("telltale")) {
			t.Errorf("%s begins with %.20q", path, data)
		}
		return err
	}))
	o := bash(t, b.c, fmt.Sprintf(`set -e -o pipefail; for f in %s/prod/*/*/*.age; do age -d -i %s $f | zstd -d; done
		raftcask backup - --encrypt-to %s > archive; age -d -i %[2]s archive | zstd -d | tar t`, b.Dir, b.secret, b.public))
	for _, want := range []string{"telltale-in-the-copy", "telltale-in-the-log", "MANIFEST"} {
		if o.Code != 0 || !strings.Contains(o.Stdout, want) {
			t.Errorf("age has not decrypted %s: exit code %d, %s", want, o.Code, o.Stderr)
		}
	}

	_, wrong := b.newKey()
	archive := filepath.Join(b.c.Dir, "archive")
	for i, src := range []string{inBucket, archive} {
		b.MustSay(1, "with --identity", "restore", src, b.unused)
		b.MustSay(1, "another key", "restore", src, b.unused, "--identity", wrong)
		b.MustSay(0, "holds 2 keys", "restore", src, filepath.Join(b.c.Dir, fmt.Sprint(i)), "--identity", wrong, "--identity", b.secret)
	}
	b.must(os.Truncate(archive, int64(len(textOf(t, archive))-1)))
	b.MustSay(1, "nothing was restored", "restore", archive, b.unused, "--identity", b.secret)
	b.MustSay(0, "encrypted: --identity", "inspect", inBucket)
	b.MustSay(1, "never continued without encryption", "backup", inBucket, "--addr", n.Resp)
	b.MustSay(1, "never continued without encryption", "backup", inBucket, "--addr", n.Resp, "--follow")
	b.MustSay(2, "a directory is not encrypted", "backup", b.unused, "--addr", n.Resp, "--encrypt-to", b.public)
	b.MustSay(2, "neither a whole public key", "backup", inBucket, "--encrypt-to", "")
	if out := b.MustSay(2, "a private key", "backup", inBucket, "--encrypt-to", textOf(t, b.secret)); strings.Contains(out, "AGE-SECRET") {
		t.Error(out)
	}
}

func TestTroubleWithABucketIsNamed(t *testing.T) {
	b := startBucketTest(t, 1)
	n := b.c.Nodes[0]
	restore := []string{"restore", inBucket, b.unused, "--identity", b.secret}
	b.MustSay(1, "there is no backup", restore...)
	b.MustSay(1, "the bucket does not exist", "backup", "s3://absent/prod", "--addr", n.Resp)
	b.MustSay(2, "s3://BUCKET/PREFIX", "backup", "s3://"+rig.S3AccessKey+":"+rig.S3SecretKey+"@backups/prod")
	env := slices.Clip(b.Env)
	for variable, want := range map[string]string{
		"AWS_SECRET_ACCESS_KEY=wrong-key-of-the-rig": "does not accept the credentials",
		"AWS_ACCESS_KEY_ID=":                         "there are no credentials",
		"AWS_REGION=eu-west-9":                       "another region",
	} {
		b.Env = append(env, variable)
		b.MustSay(1, want, b.backupArgs()...)
	}
	b.Env = env
	for code, want := range map[string]string{"AccessDenied": "lack the right", "RequestTimeTooSkewed": "set the clock"} {
		b.Break(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/data/") {
				harness.S3Error(w, r, http.StatusForbidden, code, r.Header.Get("Authorization"))
				return
			}
			server.ServeHTTP(w, r)
		})
		b.MustSay(1, want, b.backupArgs()...)
	}
	b.Break(func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { <-r.Context().Done() })
	b.MustSay(1, "timeout", b.backupArgs("--timeout", "200ms")...)
	b.Break(nil)

	writeRandom(t, n, "key", 4)
	run := b.StartCLI(b.backupArgs("--follow")...)
	b.awaitStored()
	b.MustSay(1, "another backup writes there", b.backupArgs()...)
	for range 2 {
		n.Ask("INCR", "logged")
		b.awaitStored()
	}
	b.stop(run)
	b.MustSay(1, "another cluster", "backup", inBucket, "--encrypt-to", b.public, "--addr", harness.StartCluster(t, 1).AddrList())

	logs, pieces := b.Objects("prod/*/log/*"), b.Objects("prod/*/data/*")
	largest := slices.MaxFunc(pieces, func(x, y string) int { return len(textOf(t, x)) - len(textOf(t, y)) })
	for object, missing := range map[string]string{largest: "is missing", logs[len(logs)-2]: "lacks the"} {
		whole := []byte(textOf(t, object))
		flipped := slices.Clone(whole)
		flipped[30] ^= 1 // in age's header, where it must not pass for a wrong key
		for want, data := range map[string][]byte{"wrong checksum": flipped, "bytes in the place of": whole[1:], missing: nil} {
			b.must(os.WriteFile(object, data, 0o600))
			if data == nil {
				b.must(os.Remove(object))
			}
			b.MustSay(1, want, restore...)
			b.MustSay(1, want, "inspect", inBucket)
			b.MustSay(1, want, "inspect", inBucket, "--identity", b.secret)
		}
		b.must(os.WriteFile(object, whole, 0o600))
	}
	b.must(os.Truncate(largest, 10))
	b.backUp() // it does not rely on the damaged piece
	wantSameKeys(t, b.restore(), harness.ReadAll(t, n))
}

func TestRestoreGoesAroundADamagedCopyOnlyAlongTheLog(t *testing.T) {
	b := startBucketTest(t, 1)
	n, first := b.c.Nodes[0], b.secret
	damageLast := func() { b.must(os.Truncate(slices.Max(b.Objects("prod/*/base-*")), 10)) }
	for i := range 2 { // a new key causes a whole copy
		run := b.StartCLI(b.backupArgs("--follow")...)
		b.awaitStored()
		n.Ask("SET", fmt.Sprint("key", i), "v")
		b.awaitStored()
		b.stop(run)
		if i == 0 {
			b.public, b.secret = b.newKey()
		}
	}
	damageLast()
	restore := []string{"restore", inBucket, "--identity", first, "--identity", b.secret}
	around := filepath.Join(b.c.Dir, "around")
	b.must(errors.Join(os.Mkdir(around, 0o700), os.Chown(around, 65532, 65532)))
	b.MustSay(0, "holds 2 keys", append(restore, around)...)
	if o := bash(t, b.c, "find around -user root"); o.Stdout != "" {
		t.Errorf("the directory's owner has not got:\n%s", o.Stdout)
	}
	n.Ask("SET", "not in the log", "v")
	b.MustSay(1, "the backup is complete, but", b.backupArgs()...)
	damageLast()
	b.MustSay(1, "the backup is damaged", append(restore, b.unused)...)
}

func TestNewKeyAloneRestoresAClusterThatHasBeenIdle(t *testing.T) {
	b := startBucketTest(t, 1)
	run := b.StartCLI(b.backupArgs("--follow")...)
	b.awaitStored()
	b.c.Nodes[0].Ask("SET", "logged", "with the old key")
	b.awaitStored()
	b.stop(run)
	b.public, b.secret = b.newKey()
	b.backUp()
	b.MustSay(0, "holds 1 key", "restore", inBucket, filepath.Join(b.c.Dir, "latest"), "--identity", b.secret)
	b.MustSay(1, "leave --until out", "restore", inBucket, b.unused, "--identity", b.secret, "--until", time.Now().Add(time.Hour).Format(time.RFC3339))
}

func TestFolderOfAClusterTakesNoBackupInTheClear(t *testing.T) {
	b := startBucketTest(t, 1)
	b.backUp()
	folder := inBucket + "/" + filepath.Base(filepath.Dir(b.Objects("prod/*/base-*")[0]))
	b.MustSay(1, "leave the last part of the address out", "backup", folder, "--addr", b.c.AddrList())
	b.MustSay(0, "encrypted: --identity", "inspect", folder)
}

func TestRestoreSaysThatTheLatestClusterHasNoWholeCopy(t *testing.T) {
	b := startBucketTest(t, 1)
	b.backUp()
	earlier := b.Objects("prod/*/base-*")[0]
	b.MustSay(0, "backed up", "backup", inBucket, "--addr", b.restore().Resp, "--encrypt-to", b.public)
	latest := slices.DeleteFunc(b.Objects("prod/*/base-*"), func(name string) bool { return name == earlier })[0]
	b.must(os.Remove(latest))
	want := filepath.Base(filepath.Dir(latest)) + " has no whole copy"
	b.MustSay(0, want, "inspect", inBucket)
	b.MustSay(0, want, "restore", inBucket, filepath.Join(b.c.Dir, "earlier"), "--identity", b.secret)
}

func TestPruningSparesThePiecesOfAWriterThatHasTakenOver(t *testing.T) {
	b := startBucketTest(t, 1)
	b.backUp()
	piece := filepath.Join(filepath.Dir(b.Objects("prod/*/data/*")[0]), "0000000000000001-0000000000-0000000000000001-1-1-00000000.zst.age")
	b.Break(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		if strings.HasSuffix(r.URL.Query().Get("prefix"), "/log/") { // pruning has begun
			lock := filepath.Join(b.Dir, "prod", "raftcask.lock")
			if err := errors.Join(os.WriteFile(lock, []byte(`{"token":"other"}`), 0o600), os.WriteFile(piece, []byte("x"), 0o600)); err != nil {
				t.Error(err)
			}
		}
		server.ServeHTTP(w, r)
	})
	b.MustSay(1, "has taken the lock", b.backupArgs()...)
	_, err := os.Stat(piece)
	b.must(err)
}

func TestLagOfABackupCountsOnlyWhatIsStored(t *testing.T) {
	b := startBucketTest(t, 1)
	n := b.c.Nodes[0]
	var refused atomic.Int32
	refuse := func(part string) {
		refused.Store(0)
		b.Break(func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			if r.Method == http.MethodPut && strings.Contains(r.URL.Path, part) {
				refused.Add(1)
				harness.S3Error(w, r, http.StatusInternalServerError, "InternalError", "down")
				return
			}
			server.ServeHTTP(w, r)
		})
	}
	refuse("/base-")
	run := b.StartCLI(b.backupArgs("--follow")...)
	harness.Eventually(t, 2*time.Minute, "the first whole copy fails", func() error {
		if refused.Load() < 3 {
			return io.ErrNoProgress
		}
		return nil
	})
	if lag, _ := n.Metric("raftcask_backup_lag_seconds"); lag != -1 {
		t.Errorf("nothing can be restored, and the lag is %v", lag)
	}
	refuse("/log/")
	// The copy's completion is a write itself, so the backup cannot catch up now.
	b.awaitLag("the whole copy counts", func(float64) bool { return true })
	n.Ask("SET", "k", "v")
	b.awaitLag("the lag grows", func(lag float64) bool { return lag > 2 && refused.Load() > 0 })
	b.Break(nil)
	b.awaitStored()
	b.must(run.Kill())
	n.Stop()
	n.Start()
	n.WaitReady()
	b.awaitLag("a restarted node remembers the backup", func(lag float64) bool { return lag > 1 })
	mustSay(t, 0, "backup_lag_ms", "cluster", "status", "--output", "json", "--addr", n.Resp)
	mustSay(t, 0, "the continuous backup is", "cluster", "status", "--addr", n.Resp)
	if got := b.restore().Ask("GET", "k"); got != "v" {
		t.Errorf("the backup had caught up, and has %v", got)
	}
}

func TestManualBacksUpToABucket(t *testing.T) {
	b := startBucketTest(t, 1)
	harness.Need(t, "age", "--version")
	b.c.Nodes[0].Ask("SET", "greeting", "hello")
	script := fmt.Sprintf("export RAFTCASK_ADDR=%s %s\n%s", b.c.AddrList(), strings.Join(b.Env, " "), harness.PageCommands(t, "buckets.md"))
	o := harness.RunShell(t, harness.TempDir(t), script)
	if o.Code != 0 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "no damage", "holds 1 key")
}

func TestStagingNeverTakesOverTheBackupsOfProduction(t *testing.T) {
	b := startBucketTest(t, 1)
	production := b.c.Nodes[0]
	production.Ask("SET", "owner", "production")
	b.backUp("--keep", "30d")
	id := filepath.Base(filepath.Dir(b.Objects("prod/*/base-*")[0]))
	staging := b.restore()
	staging.Ask("MSET", "owner", "staging", "test", "data")
	ofStaging := []string{"backup", inBucket, "--addr", staging.Resp, "--encrypt-to", b.public, "--keep", "1ms", "--owner", id}
	b.MustSay(0, "if it is only a copy", ofStaging...)
	run := b.StartCLI(append(ofStaging, "--follow")...)
	harness.Eventually(t, time.Minute, "staging has its lock", func() error {
		if len(b.Objects("prod/*/log/*")) == 0 {
			return io.ErrNoProgress
		}
		return nil
	})
	b.MustSay(0, "several clusters", b.backupArgs()...)
	b.stop(run)
	b.MustSay(0, "several clusters", ofStaging...)
	b.MustSay(1, inBucket+"/"+id+" (an original cluster", "restore", inBucket, b.unused, "--identity", b.secret)

	b.backUp("--owner", id)
	b.MustSay(0, "the prefix belongs to cluster "+id, ofStaging...)
	if bases := b.Objects("prod/" + id + "/base-*"); len(bases) != 3 {
		t.Errorf("of production's three backups, these are left: %q", bases)
	}
	for i, src := range []string{inBucket, filepath.Join(b.Dir, "prod"), filepath.Join(b.Dir, "prod", id)} {
		b.MustSay(0, "holds 1 key", "restore", src, filepath.Join(b.c.Dir, fmt.Sprint("copy", i)), "--identity", b.secret)
	}
}

func TestLostLogObjectEndsTheBackupWithAnErrorAndTheNextRunRepairsIt(t *testing.T) {
	b := startBucketTest(t, 1)
	run := b.StartCLI(b.backupArgs("--follow")...)
	for range 3 {
		b.c.Nodes[0].Ask("INCR", "count")
		b.awaitStored()
	}
	logs := b.Objects("prod/*/log/*")
	b.must(errors.Join(os.Remove(logs[len(logs)-2]), run.Signal(syscall.SIGTERM)))
	if o, err := run.Finish(time.Minute); err != nil || !strings.Contains(o.Stderr, "lacks the objects") || o.Code != 1 {
		t.Fatal(o, err)
	}
	run = b.StartCLI(b.backupArgs("--follow")...)
	b.awaitStored()
	b.stop(run)
	if got := b.restore().Ask("GET", "count"); got != "3" {
		t.Errorf("the count is %v", got)
	}
}

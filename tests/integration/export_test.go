package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestExportedKeysStillExpireAfterAnImport(t *testing.T) {
	t.Parallel()
	n, dir := startWithAPI(t, 1).Nodes[0], harness.TempDir(t)
	conn := harness.DialRedis(t, n.Resp)
	mustAll(t, conn, "SET plain v", "SET session v EX 3600", "CONSUL WRITE set flagged v 7 0 -", "EXPIRE flagged 7200",
		fmt.Sprint("SET lock v LEASE ", conn.Do("LEASE", "GRANT", "3600000")))
	wantExit(t, n, 1, "not exported: lock: it has a lease", "export", dir+"/all.jsonl")
	wantExit(t, n, 1, "not exported: session: it has an expiry time", "export", dir+"/keys.json", "--exclude", "lock")
	wantExit(t, n, 1, "not exported: session: it has an expiry time", "export", dir+"/tree", "--exclude", "lock")
	wantExit(t, n, 1, "not exported: session: it has an expiry time", "export", "-", "--format", "map", "--exclude", "lock")
	wantExit(t, n, 0, `"raftcask_expires_at":"2`, "get", "session", "--output", "json")
	listed := harness.MustCLI(t, time.Minute, "list", "--values", "--output", "json", "--addr", n.Resp).Stdout
	if err := os.WriteFile(dir+"/listed", []byte(listed), 0o600); err != nil {
		t.Fatal(err)
	}
	wantExit(t, n, 0, "exported 3 keys", "export", dir+"/keys.jsonl", "--exclude", "lock")
	wantExit(t, n, 0, "exported 3 keys", "export", dir+"/keys.csv", "--exclude", "lock")

	for name, code := range map[string]int{"keys.jsonl": 0, "keys.csv": 0, "listed": 1} {
		file, copied := filepath.Join(dir, name), name+"/"
		for range 2 { // the second import finds equal keys
			wantExit(t, n, code, "imported 3 keys", "import", file, "--prefix", copied)
		}
		wantExit(t, n, code, "3 keys", "verify", file, "--prefix", copied)
		mustAll(t, conn, "PERSIST "+copied+"session", "EXPIRE "+copied+"flagged 60")
		wantExit(t, n, 1, "session: it expires in the file, and not here", "verify", file, "--prefix", copied)
		wantExit(t, n, 1, "flagged: it expires at ", "import", file, "--prefix", copied)
		wantExit(t, n, code, "imported 3 keys", "import", file, "--prefix", copied, "--replace")
		for _, key := range []string{"plain", "session", "flagged", "lock"} {
			want := conn.Do("PEXPIRETIME", key)
			if key == "lock" {
				want = int64(-2)
			}
			if got := conn.Do("PEXPIRETIME", copied+key); got != want {
				t.Errorf("%s%s expires at %v, want %v", copied, key, got, want)
			}
		}
		wantExit(t, n, 0, `"flags":7`, "get", copied+"flagged", "--output", "json")
	}
}

func TestExportLeavesOutNoDatabaseUnasked(t *testing.T) {
	t.Parallel()
	n, dir := startWithAPI(t, 1).Nodes[0], harness.TempDir(t)
	mustAll(t, harness.DialRedis(t, n.Resp), "SET color blue", "SELECT 3", "SET size large EX 3600")
	wantExit(t, n, 1, "these have keys too: 3; export each with --db", "export", dir+"/all.jsonl")
	// The refusal has left no file.
	wantExit(t, n, 0, "exported 1 key", "export", dir+"/all.jsonl", "--db", "0")
	wantExit(t, n, 0, "exported 1 key", "export", dir+"/some.jsonl", "--prefix", "co")
	wantExit(t, n, 0, `"key":"size","raftcask_expires_at":"2`, "export", "-", "--format", "jsonl", "--db", "3")
	wantExit(t, n, 1, "overwrites nothing", "export", dir+"/all.jsonl", "--db", "3")
}

// TestListAndExportShowARenamedKeyOnce: a job moves between the two ends of three pages, and gets a
// new name each time.
func TestListAndExportShowARenamedKeyOnce(t *testing.T) {
	t.Parallel()
	n := startWithAPI(t, 1).Nodes[0]
	for _, database := range []string{"0", "1"} {
		conn, mset := harness.DialRedis(t, n.Resp), []string{"MSET"}
		for i := range 21_000 {
			mset = append(mset, fmt.Sprint("m", i), "v")
		}
		mustAll(t, conn, "SELECT "+database, strings.Join(mset, " "), "SET a/job0 v PXAT 4102444800000")
		wantJob := `{"key":"./job\d+","raftcask_expires_at":"2100-01-01T00:00:00.000Z",`
		number, _ := strconv.Atoi(database)
		db, err := client.New(client.Options{Addrs: []string{n.Resp}, Database: number})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = db.Close() })
		stop := keepWriting(t, 1, func(ctx context.Context, i int) {
			from, to := fmt.Sprintf("%c/job%d", "az"[i%2], i), fmt.Sprintf("%c/job%d", "za"[i%2], i+1)
			if _, err := db.Do(ctx, "RENAME", from, to); err != nil {
				t.Error(err)
			}
		})
		for range 3 {
			for line, want := range map[string]string{
				"list": `./job`, "list --separator /": `(?m)^./$`, "list --values": `./job\d+\tv\n`,
				"list --values --output json": wantJob, "export - --format jsonl": wantJob,
			} {
				out := harness.MustCLI(t, time.Minute, append(strings.Fields(line), "--db", database, "--addr", n.Resp)...).Stdout
				if jobs, lines := regexp.MustCompile(want).FindAllString(out, -1), strings.Count(out, "\n"); len(jobs) != 1 || lines != 21_001 {
					t.Fatalf("%s --db %s has %d lines, and the job as %q", line, database, lines, jobs)
				}
			}
		}
		stop()
	}
}

// TestBusyKeysKeepTheirFlagsAndLeasesInAListing: one key keeps flags that no change mentions, and
// others live too briefly for anybody to ask for theirs.
func TestBusyKeysKeepTheirFlagsAndLeasesInAListing(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1)
	n, db, mset := c.Nodes[0], harness.OpenSDK(t, c.Addrs()).Client, []string{"MSET"}
	for i := range 11_000 {
		mset = append(mset, fmt.Sprint("m", i), "v")
	}
	lease := fmt.Sprint(n.Ask("LEASE", "GRANT", "3600000"))
	mustAll(t, harness.DialRedis(t, n.Resp), strings.Join(mset, " "), "CONSUL WRITE set counter 0 7 0 - lock a0 v 0 0 "+lease)
	stop := keepWriting(t, 1, func(ctx context.Context, i int) {
		_, _ = db.Do(ctx, "INCR", "counter")
		_, _ = db.Do(ctx, "CONSUL", "WRITE", "delete", fmt.Sprint("a", i), "", 0, 0, "", "lock", fmt.Sprint("a", i+1), "v", i+1, 0, lease)
	})
	defer stop()
	want := regexp.MustCompile(`^{(?:"flags":(\d+),)?"key":"a(\d+)","lease":"` + lease + `",.*\n{"flags":7,"key":"counter",`)
	for range 5 {
		out := harness.MustCLI(t, time.Minute, "list", "--values", "--output", "json", "--addr", n.Resp).Stdout
		if found := want.FindStringSubmatch(out); found == nil || found[1] != strings.TrimLeft(found[2], "0") {
			t.Fatalf("the listing begins with %.300s", out)
		}
	}
}

func TestGetSkipsNoJobOfABusyQueue(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1)
	n, db := c.Nodes[0], harness.OpenSDK(t, c.Addrs()).Client
	for queue, jobs := range map[string]int{"short": 20_000, "long": 101_000} {
		push := []any{"RPUSH", queue}
		for i := range jobs {
			push = append(push, i)
		}
		if _, err := db.Do(t.Context(), push...); err != nil {
			t.Fatal(err)
		}
		isWhole := func(o harness.Result) bool {
			different := map[string]bool{}
			for line := range strings.Lines(o.Stdout) {
				different[line] = true
			}
			return o.Code == 0 && len(different) == jobs && strings.Count(o.Stdout, "\n") == jobs
		}
		if o := harness.RunCLI(t, time.Minute, "get", queue, "--addr", n.Resp); !isWhole(o) {
			t.Errorf("the %s queue at rest: exit code %d, %s", queue, o.Code, o.Stderr)
		}
		stop := keepWriting(t, 1, func(ctx context.Context, _ int) { _, _ = db.Do(ctx, "LMOVE", queue, queue, "LEFT", "RIGHT") })
		o := harness.RunCLI(t, time.Minute, "get", queue, "--addr", n.Resp)
		stop()
		refused := queue == "long" && o.Code == 1 && strings.Contains(o.Stderr, "has changed while it was read")
		if !isWhole(o) && !refused {
			t.Errorf("the busy %s queue: exit code %d, %s", queue, o.Code, o.Stderr)
		}
	}
}

func TestWatchEndsWhenItsCommandFailsAndResumesThere(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1)
	o := bash(t, c, `
		raftcask watch config/ --count 2 --exec 'if grep -q color; then exit 7; fi; raftcask set config/color blue' 2> said || echo "exit $?"
		raftcask watch config/ --count 1 --exec cat $(grep -o -e '--after .*' said)`)
	wantInOrder(t, o.Stdout, "exit 1\n", "set\tconfig/color\tblue\n")
}

package bulk

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

// These are the beginnings of Redis's files.
const (
	savedFile    = "REDIS0010\xfa\x08aof-base\xc0\x00"
	baseFile     = "REDIS0010\xfa\x08aof-base\xc0\x01"
	preambleFile = "REDIS0009\xfa\x0caof-preamble\xc0\x01"
	shardFile    = "REDIS0012\xfe\x00\xf4\x01\x01\x00"
	commandsFile = "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"
	manifestFile = "file a.aof.1.base.rdb seq 1 type b\n"
	nodesFile    = "0123456789012345678901234567890123456789 127.0.0.1:1@2 myself,master - 0 0 1 connected 0-99\n"
)

// writeInOrder writes files, given as names and contents, so that each is newer than the one before.
func writeInOrder(t *testing.T, files ...string) string {
	t.Helper()
	byName := map[string]string{}
	for i := 0; i < len(files); i += 2 {
		byName[files[i]] = files[i+1]
	}
	dir := writeFiles(t, byName)
	for i := 0; i < len(files); i += 2 {
		if err := os.Chtimes(filepath.Join(dir, files[i]), time.Time{}, time.Unix(1e9+int64(i), 0)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestNoFileThatMayLackWritesIsRecommended(t *testing.T) {
	for _, c := range []struct {
		files []string
		want  string // DIR stands for the directory
	}{
		{[]string{"dump.rdb", savedFile}, "such as dump.rdb"},
		{[]string{"dump.rdb", savedFile, "log/a.aof.1.base.rdb", baseFile, "log/a.aof.manifest", manifestFile, "log/a.aof.1.incr.aof", commandsFile},
			"--dir DIR --appenddirname log --appendfilename a.aof --appendonly yes"},
		{[]string{"a.rdb", savedFile, "it's.aof", preambleFile}, `--dir DIR --appendfilename 'it'\''s.aof' --appendonly yes`},
		{[]string{"old.aof", commandsFile, "new.rdb", savedFile}, `"appendonly no", these files are old`},
		{[]string{"a.aof.1.base.rdb", baseFile, "a.aof.1.incr.aof", commandsFile}, "with the manifest"},
		{[]string{"renamed.rdb", baseFile}, "with the manifest"},
		{[]string{"a.rdb", savedFile, "b.rdb", baseFile}, "with the manifest"},
		{[]string{"a.rdb", savedFile, "b.aof.gz", string(packed(commandsFile, ".gz"))}, "unpacked"},
		{[]string{"appendonly.aof.gz", string(packed(commandsFile, ".gz"))}, "unpacked"},
		{[]string{"dump.rdb", shardFile}, "copies all shards"},
		{[]string{"dump.rdb", savedFile, "nodes-7000.conf", nodesFile}, "copies all shards"},
		{[]string{"dump.rdb", savedFile, "a.aof.1.incr.aof.gz", string(packed(commandsFile, ".gz"))}, "unpacked"},
	} {
		dir, err := realPath(writeInOrder(t, c.files...))
		if err != nil {
			t.Fatal(err)
		}
		_, err = readTree(dir, "", false)
		if err == nil {
			t.Fatalf("%q is imported as a tree", c.files)
		}
		said := filepath.ToSlash(strings.NewReplacer(paths.ShellWord(dir), "DIR", dir, "DIR").Replace(err.Error()))
		if !strings.Contains(said, filepath.ToSlash(c.want)) || strings.Contains(said, "such as") != strings.Contains(c.want, "such as") {
			t.Errorf("%q: %s\nwant %s", c.files, said, c.want)
		}
	}
}

func TestFilesBesideAnRDBFileCastDoubtOnIt(t *testing.T) {
	longBefore := time.Unix(5e8, 0)
	for _, c := range []struct {
		files []string
		saved time.Time
		want  string
	}{
		{[]string{"dump.rdb", savedFile, "appendonly.aof", commandsFile}, time.Time{}, "appendonly.aof was changed"},
		{[]string{"dump.rdb", savedFile, "log/a.aof.2.base.rdb", baseFile}, time.Time{}, "a.aof.2.base.rdb was changed"},
		{[]string{"appendonly.aof", commandsFile, "dump.rdb", savedFile}, longBefore, "appendonly.aof was changed or copied"},
		{[]string{"dump.rdb", savedFile, "nodes.conf", nodesFile}, time.Time{}, "one shard"},
		{[]string{"appendonly.aof", commandsFile, "dump.rdb", savedFile}, time.Unix(1e9, 0), ""},
		{[]string{"dump.rdb", savedFile, "log/a.aof.1.incr.aof", "", "other/appendonly.aof", commandsFile, "redis.conf", "port 1"}, longBefore, ""},
	} {
		file, link := filepath.Join(writeInOrder(t, c.files...), "dump.rdb"), filepath.Join(t.TempDir(), "link")
		if err := os.Symlink(file, link); err != nil {
			t.Fatal(err)
		}
		for _, source := range []string{file, link} {
			doubt := doubtAbout(source, rdb.Rest{Saved: c.saved})
			if (doubt == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(doubt), c.want) {
				t.Errorf("%q, as %s: %v, want %q", c.files, filepath.Base(source), doubt, c.want)
			}
		}
	}
}

func TestAppendOnlyFilesOfAShardAreNotLoadedAlone(t *testing.T) {
	dir := writeInOrder(t, "nodes.conf", nodesFile, "log/a.aof.1.base.rdb", baseFile, "log/a.aof.manifest", manifestFile, "log/a.aof.1.incr.aof", commandsFile)
	for _, source := range []string{".", "log", "log/a.aof.manifest", "log/a.aof.1.incr.aof"} {
		c := newCluster(t)
		code, _, stderr := c.output(t.Context(), "import", filepath.Join(dir, source))
		if code != cli.ExitFailed || !strings.Contains(stderr, "copies all shards") || strings.Contains(stderr, "redis-server") {
			t.Errorf("%s: exit code %d, %s", source, code, stderr)
		}
	}
}

func TestEtcdDumpThatLacksCountedKeysFails(t *testing.T) {
	c, dir := newCluster(t), writeFiles(t, map[string]string{"dump": `{"kvs":[{"key":"YQ==","value":"YQ=="}],"count":2}`})
	for _, command := range []string{"import", "verify"} {
		code, sum, stderr := c.run(t.Context(), t, command, filepath.Join(dir, "dump"))
		if code != cli.ExitFailed || sum.Problems != 1 || sum.Complete || c.Len() != 1 || !strings.Contains(stderr, "counted 2 keys, and the file has only 1") {
			t.Errorf("%s: exit code %d, %+v, %s", command, code, sum, stderr)
		}
	}
}

package bulk

// This file recognizes what people give to import by mistake, and says what to do with it.

import (
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/data/rdb"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	useRestore = `this is a backup: use "raftcask restore"; with --prefix or --key, it brings keys back into a running cluster`
	useEtcd    = `start etcd on it, and run "raftcask import etcd://HOST:PORT"; its file member/snap/db may lack the last writes`
	useConsul  = `start Consul on it, and import the output of "consul kv export"`
)

var (
	backupHead = regexp.MustCompile(`^(RCASKSEG|raftcask (manifest|history) )`)
	backupName = regexp.MustCompile(`^(MANIFEST|HISTORY|.*\.seg)$`)
	shownUsers = regexp.MustCompile(`^ *1\) "user `)
)

// foreignFile says what a file is, by its first unpacked bytes. It returns "" if it does not know.
func foreignFile(head string) string {
	at := func(offset int, magic string) bool { return strings.HasPrefix(head[min(offset, len(head)):], magic) }
	tar := at(257, "ustar\x00") || at(257, "ustar  \x00")
	switch {
	case tar && at(0, "meta.json\x00"):
		return `this is a snapshot of Consul or Vault: restore it there, and import the output of "consul kv export"`
	case tar && (strings.Contains(head, "RCASK") || strings.Contains(head, "MANIFEST\x00") || strings.Contains(head, "HISTORY\x00")):
		return useRestore
	case tar:
		return `this is a tar archive: if it is a backup, use "raftcask restore"; otherwise unpack it, and import the directory`
	case at(0, "RCASKSEG"), at(0, "RCASKHNT"), at(0, "RCASKSTM"), at(0, "raftcask history "), at(0, "raftcask manifest "):
		return `this is one file of a backup or of a node: give the whole backup to "raftcask restore"`
	case rdb.IsFile([]byte(head)):
		return "this is an RDB file: leave out --format"
	case at(16, "\xed\xda\x0c\xed"):
		return `this is a snapshot of etcd, or another file of bbolt: import it as a file of its own, without compression`
	case at(0, "\xd0\xcf\x11\xe0"):
		return "this is a workbook: save the sheet as CSV"
	case at(0, "SQLite format 3\x00"):
		return `this is a database of SQLite: import the output of "sqlite3 -csv -header"`
	}
	return ""
}

// foreignDirectory says which database keeps its data in dir. It returns "" for other directories.
func foreignDirectory(dir string) string {
	has := func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(name)))
		return err == nil
	}
	switch {
	case has("identity.json") && has("groups/0000"):
		return `this is the data directory of a node: run "raftcask serve --data" on it, and "raftcask import redis://HOST:PORT" copies its keys`
	case has("member/snap/db"):
		return "this is the data directory of etcd: " + useEtcd
	case has("node-id") && has("raft"):
		return "this is the data directory of Consul: " + useConsul
	}
	return ""
}

// inspect checks the beginning of one file of a tree. If the file has the data of a database,
// foreign says what to do with its directory. Whoever stores the file reports the errors of reading
// it.
func inspect(path string, from io.Reader) (foreign string, hasUsers bool) {
	head := unpackedHead(from, maxUsersBytes) // redis.conf has its users far below its first line
	switch {
	case isOfRedis(head):
		return redisDirectory(path, head), false
	case backupName.MatchString(filepath.Base(path)) && backupHead.Match(head):
		return useRestore + `; if its MANIFEST is lost, "raftcask cask salvage" saves what it has`, false
	}
	return "", shownUsers.Match(head) || hasUserLine(input.Decode(head))
}

// isClutter reports whether a file or directory was put there by version control or a file manager.
func isClutter(name string) bool {
	return strings.HasPrefix(name, "._") || slices.Contains([]string{".git", ".hg", ".svn", ".DS_Store", "__MACOSX", "Thumbs.db", "desktop.ini"}, name)
}

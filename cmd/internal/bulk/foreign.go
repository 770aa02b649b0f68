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
)

const (
	useRestore = `this is a backup: use "raftcask restore"; with --prefix or --key, it brings keys back into a running cluster`
	useRedis   = `start redis-server on it, and run "raftcask import redis://HOST:PORT"`
	useEtcd    = `stop etcd, and import its file member/snap/db`
	useConsul  = `start Consul on it, and import the output of "consul kv export"`
)

var aofHead = regexp.MustCompile(`^(#TS:\d+\r\n)?\*\d+\r?\n\$\d+\r?\n|^file \S+ seq \d+ type [bih]`)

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
	case aofHead.MatchString(head):
		return "this is an append-only file of Redis: " + useRedis
	case at(16, "\xed\xda\x0c\xed"):
		return `this is a snapshot of etcd, or another file of bbolt: import it as a file of its own, without compression`
	case at(0, "\xd0\xcf\x11\xe0"):
		return "this is a workbook: save the sheet as CSV"
	case at(0, "SQLite format 3\x00"):
		return `this is a database of SQLite: import the output of "sqlite3 -csv -header"`
	}
	return ""
}

// foreignTexts are tried in order on text that has none of the forms that import reads.
var foreignTexts = []struct {
	form *regexp.Regexp
	what string
}{
	{regexp.MustCompile(`^<`), "it is XML or HTML; if it is a workbook, save the sheet as CSV"},
	{regexp.MustCompile("^```"), "it is Markdown: remove the lines with ```"},
	{regexp.MustCompile(`^((//|/\*|#).*\n\s*)+[\[{]\s*["{]`), "it begins with a comment, and JSON has none: remove it"},
	{regexp.MustCompile(`^(reset\n|(set|del|expired)\t)`), `it is the text of "raftcask watch": give that --output json`},
	{regexp.MustCompile(`(?m)^(port \d+|bind [\d.:*-]+.*|(aclfile|requirepass|dbfilename) \S+)$`), `it has the settings of Redis; "grep ^user FILE | raftcask import -" imports the users in it`},
	{regexp.MustCompile(`^ ?1\) "user `), `it has users as redis-cli shows them: pipe "redis-cli ACL LIST" into "raftcask import -"`},
	{regexp.MustCompile(`^(#.*\n|\n)*(---|%YAML|(- )?[\w./"'-]+:( |\n))`), `it is YAML: convert it to a JSON map, as "yq -o json" does; a node's settings go to "raftcask serve --config"`},
	{regexp.MustCompile(`^([#;].*\n|\n|\[[\w. -]+\]\n)*(export )?[\w./-]+ ?=`), "it has lines of the form name=value, whose quoting differs between programs: convert it to a JSON map or to CSV"},
	{regexp.MustCompile(`^\[\s*"`), `it is a list of names without values; GET /v1/kv/ has the values with ?recurse`},
}

// foreignText says what a text is. It returns "" if it does not know.
func foreignText(text string) string {
	for _, foreign := range foreignTexts {
		if foreign.form.MatchString(text[:min(len(text), 1<<16)]) {
			return foreign.what
		}
	}
	return ""
}

// foreignDirectory says which database keeps its data in dir. It returns "" for other directories.
func foreignDirectory(dir string) string {
	head := func(name string) string { return headOf(filepath.Join(dir, filepath.FromSlash(name))) }
	has := func(name string) bool {
		_, err := os.Lstat(filepath.Join(dir, filepath.FromSlash(name)))
		return err == nil
	}
	switch {
	case has("identity.json") && has("groups/0000"):
		return `this is the data directory of a node: run "raftcask serve --data" on it, and "raftcask import redis://HOST:PORT" copies its keys`
	case strings.HasPrefix(head("MANIFEST"), "raftcask manifest "), strings.HasPrefix(head("HISTORY"), "raftcask history "):
		return useRestore
	case has("appendonly.aof"), has("appendonly.aof.manifest"), has("appendonlydir/appendonly.aof.manifest"):
		return "this is the data directory of Redis: " + useRedis
	case rdb.IsFile([]byte(head("dump.rdb"))):
		return "this is the data directory of Redis: import its file dump.rdb"
	case has("member/snap/db"):
		return "this is the data directory of etcd: " + useEtcd
	case has("node-id") && has("raft"):
		return "this is the data directory of Consul: " + useConsul
	}
	entries, _ := os.ReadDir(dir) // walk reports the error
	if i := slices.IndexFunc(entries, func(e os.DirEntry) bool { return filepath.Ext(e.Name()) == ".seg" }); i >= 0 && strings.HasPrefix(head(entries[i].Name()), "RCASKSEG") {
		return `this is a backup or a store without its MANIFEST: "raftcask cask salvage" saves what it has`
	}
	return ""
}

// headOf returns the first bytes of a regular file, or "".
func headOf(path string) string {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() { // a pipe would block
		return ""
	}
	file, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()              // nothing was written
	head, _ := io.ReadAll(io.LimitReader(file, 512)) // whoever reads the whole file reports the error
	return string(head)
}

// isClutter reports whether a file or directory was put there by version control or a file manager.
func isClutter(name string) bool {
	return strings.HasPrefix(name, "._") || slices.Contains([]string{".git", ".hg", ".svn", ".DS_Store", "__MACOSX", "Thumbs.db", "desktop.ini"}, name)
}

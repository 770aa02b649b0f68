package bulk

// This file recognizes what people give to import by mistake, and says what to do with it.

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cmd/internal/compressed"
	"github.com/raftcask/raftcask/internal/data/rdb"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	useRestore = `this is a backup: use "raftcask restore"; with --prefix or --key, it brings keys back into a running cluster`
	useRedis   = `start redis-server on it, and run "raftcask import redis://HOST:PORT"`
	useEtcd    = `stop etcd, and import its file member/snap/db`
	useConsul  = `start Consul on it, and import the output of "consul kv export"`
)

var aofHead = regexp.MustCompile(`^(#TS:\d+\r\n)?\*\d+\r?\n\$\d+\r?\n|^(#.*\n)*file .+ seq \d+ type [bih]`)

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
	{regexp.MustCompile(`(?m)^(port \d+|bind [\d.:*-]+.*|(aclfile|dbfilename) \S+)$`), `it has the settings of Redis, and no users; if it names an aclfile, import that`},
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
	case has("member/snap/db"):
		return "this is the data directory of etcd: " + useEtcd
	case has("node-id") && has("raft"):
		return "this is the data directory of Consul: " + useConsul
	}
	return ""
}

// redisName matches the name of a file of Redis, also in the index of an archive.
var redisName = regexp.MustCompile(`\.(rdb|aof)\b`)

// foreignContents judges a file of a tree by its first unpacked bytes. data says what to do with its
// directory, if the file has the data of a database. users reports whether it has users of Redis.
func foreignContents(path string) (data string, users bool) {
	const judgedBytes, tarBlock = 256 << 10, 512 // redis.conf has 110 KiB with all its comments
	file, err := os.Open(path)
	if err != nil {
		return "", false // whoever reads the whole file reports its errors
	}
	defer func() { _ = file.Close() }() // nothing was written
	unpacked, err := compressed.Open(file)
	name := printable(filepath.Base(path))
	if err != nil && redisName.MatchString(name+" "+headOf(path)) {
		return fmt.Sprintf("%s seems to have data of Redis: %v", name, err), false
	} else if err != nil {
		return "", false
	}
	head, _ := io.ReadAll(io.LimitReader(unpacked, judgedBytes))
	isTar := bytes.HasPrefix(head[min(257, len(head)):], []byte("ustar"))
	for at := 0; at == 0 || isTar && at < len(head); at += tarBlock {
		switch {
		case rdb.IsFile(head[at:]) && isTar:
			return name + " is an archive with an RDB file: unpack it, and import that file", false
		case rdb.IsFile(head[at:]):
			return "this is a data directory of Redis: import each RDB file by itself, such as " + name + "; if it has append-only files, " + useRedis, false
		case aofHead.Match(head[at:]):
			return "this is a data directory of Redis, with the append-only file " + name + ": " + useRedis, false
		case !isTar && redisName.MatchString(strings.TrimSuffix(name, filepath.Ext(name))) && bytes.IndexByte(head, 0) >= 0:
			return name + " seems to have data of Redis, packed or encrypted: unpack it, and import that file", false
		case bytes.HasPrefix(head, []byte("RCASKSEG")) && filepath.Ext(path) == ".seg":
			return `this is a backup or a store without its MANIFEST: "raftcask cask salvage" saves what it has`, false
		}
	}
	return "", hasUserLine(input.Decode(head))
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

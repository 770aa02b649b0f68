package bulk

// This file recognizes what people give to import by mistake, and says what to do with it.

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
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
	useEtcd    = `start etcd on it, and run "raftcask import etcd://HOST:PORT"; its file member/snap/db may lack the last writes`
	useConsul  = `start Consul on it, and import the output of "consul kv export"`
)

var (
	backupHead = regexp.MustCompile(`^(RCASKSEG|raftcask (manifest|history) )`)
	backupName = regexp.MustCompile(`^(MANIFEST|HISTORY|.*\.seg)$`)
	redisName  = regexp.MustCompile(`\.(rdb|aof)($|\.|[-_]\d)`)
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
	{shownUsers, `it has users as redis-cli shows them: pipe "redis-cli ACL LIST" into "raftcask import -"`},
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

// inspection checks one file of a tree by its bytes, and those of the archives in it.
type inspection struct {
	hasUsers bool     // of Redis
	spent    [4]int64 // the unpacked bytes, by the depth of nesting; it reads maxValueBytes at each
}

// file says what to do with the directory of a file, if the file has the data of a database.
// Whoever stores the file reports the errors of reading it.
func (in *inspection) file(path string, from io.Reader, depth int) string {
	name := filepath.Base(path)
	if depth == len(in.spent) || in.spent[depth] == maxValueBytes {
		return ""
	}
	buffered := bufio.NewReader(from)
	unpacked, unknownPacking := compressed.Open(buffered)
	if unknownPacking != nil {
		unpacked = buffered // Open has only peeked
	}
	data, err := io.ReadAll(io.LimitReader(unpacked, maxValueBytes-in.spent[depth]))
	in.spent[depth] += int64(len(data))
	isOpaque := err != nil || unknownPacking != nil
	hasSuffix := redisName.MatchString(strings.TrimSuffix(name, filepath.Ext(name)))
	switch {
	case isOfRedis(data) && depth > 0:
		return "this is data of Redis"
	case isOfRedis(data):
		return redisDirectory(path, data)
	case depth == 0 && backupName.MatchString(name) && backupHead.Match(data):
		return useRestore + `; if its MANIFEST is lost, "raftcask cask salvage" saves what it has`
	case in.archiveHasData(data, depth+1):
		return printable(name) + " is an archive with data of Redis: unpack it, and give its directory to import"
	case isOpaque && redisName.MatchString(name), hasSuffix && bytes.IndexByte(data, 0) >= 0:
		return printable(name) + " seems to have data of Redis, packed or encrypted: unpack it, and give its directory to import"
	}
	in.hasUsers = in.hasUsers || shownUsers.Match(data) || hasUserLine(input.Decode(data))
	return ""
}

// archiveHasData inspects the members of data, if that is a tar or a zip archive.
func (in *inspection) archiveHasData(data []byte, depth int) bool {
	members := tar.NewReader(bytes.NewReader(data))
	for header, err := members.Next(); err == nil; header, err = members.Next() {
		if in.file(header.Name, members, depth) != "" {
			return true
		}
	}
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	return err == nil && slices.ContainsFunc(archive.File, func(member *zip.File) bool {
		contents, err := member.Open() // it holds nothing but memory
		if err != nil {
			return redisName.MatchString(member.Name)
		}
		return in.file(member.Name, contents, depth) != ""
	})
}

// isClutter reports whether a file or directory was put there by version control or a file manager.
func isClutter(name string) bool {
	return strings.HasPrefix(name, "._") || slices.Contains([]string{".git", ".hg", ".svn", ".DS_Store", "__MACOSX", "Thumbs.db", "desktop.ini"}, name)
}

package bulk

// This file knows the data directory of Redis: which of its files may lack writes, and how to import
// the data then.
//
//	dump.rdb                                      the data at the last save
//	appendonly.aof                                before Redis 7: all writes
//	appendonlydir/appendonly.aof.manifest         from Redis 7 on: the list of the next files
//	appendonlydir/appendonly.aof.N.base.rdb       the data at the last rewrite
//	appendonlydir/appendonly.aof.N.incr.aof       the writes since then
//	nodes.conf                                    only in a shard of a cluster
//
// Settings can change all these names.

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/raftcask/raftcask/cmd/internal/compressed"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

const (
	defaultAppendFolder = "appendonlydir"
	manifestSuffix      = ".manifest"
	// headBytes is enough to tell what a file of Redis is.
	headBytes = 4 << 10

	useCluster = `"raftcask import redis://HOST:PORT" with any node of the running cluster copies all shards`
)

var (
	commandsHead = regexp.MustCompile(`^(#TS:\d+\r\n)?\*\d+\r?\n\$\d+\r?\n`)
	manifestHead = regexp.MustCompile(`^(#.*\n)*file .+ seq \d+ type [bih]`)
	nodesHead    = regexp.MustCompile(`(?m)^[0-9a-f]{40} \S+ myself,`)
	// partName matches a file that a manifest lists. Its group is the setting appendfilename.
	partName  = regexp.MustCompile(`^(.+)\.\d+\.(base\.rdb|base\.aof|incr\.aof)$`)
	plainWord = regexp.MustCompile(`^[\w./:-]+$`)

	errAppendOnly = errors.New("this is an append-only file of Redis")
)

// isAppendOnly reports whether a file that begins with these bytes is an append-only file, a part of
// one, or its manifest.
func isAppendOnly(head []byte) bool {
	return commandsHead.Match(head) || manifestHead.Match(head) || rdb.DoubtsOf(head).IsBase
}

func isOfRedis(head []byte) bool { return rdb.IsFile(head) || isAppendOnly(head) }

// doubtsAbout returns why an RDB file may lack writes. stated is what the file says itself.
func doubtsAbout(source string, stated rdb.Doubts) (doubts []error) {
	if stated.IsBase {
		doubts = append(doubts, fmt.Errorf("the file is the base of an append-only file, and lacks the writes after it: %s", useAppendOnly(source)))
	} else if later := laterAppendOnly(source); later != "" {
		doubts = append(doubts, fmt.Errorf("the file may lack writes, because %s was changed after it: %s", printable(later), useAppendOnly(later)))
	}
	if stated.IsShard || (source != "-" && isShardDirectory(filepath.Dir(source))) {
		doubts = append(doubts, errors.New("the file is from one shard of a Redis Cluster, and lacks the keys of the others: "+useCluster))
	}
	return doubts
}

// laterAppendOnly returns an append-only file beside an RDB file that was changed after it, or "".
// The folder may hold anything, so only the usual names count.
func laterAppendOnly(source string) string {
	saved, err := os.Stat(source)
	if source == "-" || err != nil || !saved.Mode().IsRegular() {
		return ""
	}
	dir := filepath.Dir(source)
	for _, folder := range []string{dir, filepath.Join(dir, defaultAppendFolder)} {
		for _, path := range pathsIn(folder) {
			if !strings.HasSuffix(path, ".aof") && !partName.MatchString(filepath.Base(path)) {
				continue
			}
			info, err := os.Stat(path)
			if err == nil && info.ModTime().After(saved.ModTime()) && isAppendOnly(headOf(path)) {
				return path
			}
		}
	}
	return ""
}

// isShardDirectory reports whether a directory has the file in which a shard lists its cluster.
func isShardDirectory(dir string) bool {
	for _, path := range pathsIn(dir) {
		if strings.HasSuffix(path, ".conf") && nodesHead.Match(headOf(path)) {
			return true
		}
	}
	return false
}

// redisDirectory says how to import a directory in which the file at path has data of Redis. head is
// the unpacked beginning of that file. An RDB file is recommended only if nothing casts doubt on it.
func redisDirectory(path string, head []byte) string {
	const what = "this is a data directory of Redis"
	dir := filepath.Dir(path)
	if rdb.DoubtsOf(head).IsShard || isShardDirectory(dir) {
		return what + ", with only one shard of a Redis Cluster: " + useCluster
	}
	newest := newestFile(dir, isAppendOnly)
	if newest == "" {
		return what + ": import each RDB file by itself, such as " + printable(filepath.Base(path))
	}
	advice := what + ", with append-only files: " + useAppendOnly(newest)
	if saved := newestFile(dir, isOfRedis); saved != "" && !isAppendOnly(headOf(saved)) {
		advice += `; but if Redis last ran with "appendonly no", they are older than ` + printable(saved)
	}
	return advice
}

// newestFile returns the file of a kind that was changed last, in a directory or in one of its
// folders. It returns "" if there is none.
func newestFile(dir string, isOfKind func(head []byte) bool) (newest string) {
	var changed time.Time
	for _, path := range pathsIn(dir) {
		for _, path := range append(pathsIn(path), path) {
			info, err := os.Stat(path)
			if err == nil && info.ModTime().After(changed) && isOfKind(headOf(path)) {
				newest, changed = path, info.ModTime()
			}
		}
	}
	return newest
}

// useAppendOnly says how to import the append-only file that path belongs to. Only Redis reads all
// its parts. Without the right settings it would start with older data, or with none.
func useAppendOnly(path string) string {
	const rest = ` --appendonly yes --save '' --port 6390", and run "raftcask import redis://127.0.0.1:6390"`
	if settings := loadingSettings(path); settings != "" {
		return `keep a copy of the files, start "redis-server ` + settings + rest
	}
	return `put copies of all its files, unpacked and with the manifest, into DIR/appendonlydir (before Redis 7: the one file into DIR), ` +
		`start "redis-server --dir DIR --appendfilename appendonly.aof` + rest
}

// loadingSettings returns the settings with which Redis loads the append-only file that path belongs
// to. It returns "" if the file is packed, or is a part without its manifest.
func loadingSettings(path string) string {
	absolute, err := filepath.Abs(path)
	if path == "-" || err != nil || strings.ContainsFunc(absolute, unicode.IsControl) {
		return ""
	}
	dir, name := filepath.Dir(absolute), strings.TrimSuffix(filepath.Base(absolute), manifestSuffix)
	part := partName.FindStringSubmatch(name)
	if part != nil {
		name = part[1]
	}
	if manifestHead.Match(headOf(filepath.Join(dir, name+manifestSuffix))) {
		return fmt.Sprintf("--dir %s --appenddirname %s --appendfilename %s", shellWord(filepath.Dir(dir)), shellWord(filepath.Base(dir)), shellWord(name))
	}
	if part == nil && isWholeAppendOnly(absolute) && !isPacked(absolute) {
		return fmt.Sprintf("--dir %s --appendfilename %s", shellWord(dir), shellWord(name))
	}
	return ""
}

// isWholeAppendOnly reports whether a file that no manifest lists can have all writes. Such a file
// may begin as a base does, but a base of Redis 7 says "aof-base" instead of "aof-preamble".
func isWholeAppendOnly(path string) bool {
	head := headOf(path)
	return commandsHead.Match(head) || (rdb.DoubtsOf(head).IsBase && strings.Contains(string(head), "aof-preamble"))
}

func isPacked(path string) bool {
	file, err := os.Open(path)
	if err != nil {
		return false
	}
	defer func() { _ = file.Close() }() // it was only read
	head, _ := io.ReadAll(io.LimitReader(file, headBytes))
	return !isOfRedis(head)
}

// shellWord quotes text for a POSIX shell, if it needs that.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// pathsIn returns what a directory has, and nothing for any other path.
func pathsIn(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		paths = append(paths, filepath.Join(dir, entry.Name()))
	}
	return paths
}

// headOf returns the unpacked beginning of a regular file, or nil. Opening a pipe could block.
func headOf(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer func() { _ = file.Close() }() // it was only read
	unpacked, err := compressed.Open(file)
	if err != nil {
		return nil
	}
	head, _ := io.ReadAll(io.LimitReader(unpacked, headBytes))
	return head
}

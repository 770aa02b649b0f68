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
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/raftcask/raftcask/cmd/internal/compressed"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

const (
	manifestSuffix = ".manifest"
	// headBytes is enough to tell what a file of Redis is.
	headBytes = 4 << 10

	useCluster = `start the cluster, and run "raftcask import redis://HOST:PORT" with any of its nodes, which copies all shards`
)

var (
	commandsHead = regexp.MustCompile(`^(#TS:\d+\r\n)?\*\d+\r?\n\$\d+\r?\n`)
	manifestHead = regexp.MustCompile(`^(#.*\n)*file .+ seq \d+ type [bih]`)
	nodesHead    = regexp.MustCompile(`(?m)^[0-9a-f]{40} \S+ myself,`)
	// partName matches a file that a manifest lists. Its group is the setting appendfilename.
	partName = regexp.MustCompile(`^(.+)\.\d+\.(base\.rdb|base\.aof|incr\.aof)$`)

	errAppendOnly = errors.New("this is an append-only file of Redis")
)

// isAppendOnly reports whether a file that begins with these bytes is an append-only file, a part of
// one, or its manifest.
func isAppendOnly(head []byte) bool {
	return commandsHead.Match(head) || manifestHead.Match(head) || rdb.DoubtsOf(head).IsBase
}

func isOfRedis(head []byte) bool { return rdb.IsFile(head) || isAppendOnly(head) }

// doubtAbout returns why an RDB file may lack writes, or nil. stated is what the file says itself.
func doubtAbout(source string, stated rdb.Rest) error {
	path := pathOf(source)
	if stated.IsShard || isOfShard(path) {
		return errors.New("the file is from one shard of a Redis Cluster, and lacks the keys of the others: " + useCluster)
	}
	if stated.IsBase {
		return errors.New("the file is the base of an append-only file, and lacks the writes after it: " + useAppendOnly(source))
	}
	if later := laterAppendOnly(path, stated.Saved); later != "" {
		return fmt.Errorf("the file may lack writes, because %s was changed or copied after it was saved: %s", printable(later), useAppendOnly(later))
	}
	return nil
}

// pathOf returns where a source is, without links. It returns "" unless that is a regular file.
func pathOf(source string) string {
	path, err := realPath(source)
	if source == "-" || err != nil {
		return ""
	}
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	return path
}

// laterAppendOnly returns an append-only file beside an RDB file that may have later writes, or "".
// The folder may hold anything, so only files with Redis's names count.
//
// A copy can give all files new times, in any order. So the time in the RDB file counts too.
func laterAppendOnly(path string, saved time.Time) string {
	info, err := os.Stat(path)
	if err != nil {
		return ""
	}
	since := info.ModTime()
	if latest := saved.Add(time.Second); !saved.IsZero() && latest.Before(since) {
		since = latest
	}
	dir := filepath.Dir(path)
	return newestAppendOnly(dir, since, func(path string) bool {
		isBeside := filepath.Dir(path) == dir && filepath.Ext(path) == ".aof"
		return isBeside || partName.MatchString(filepath.Base(path))
	})
}

// newestAppendOnly returns the append-only file that was changed last, in a directory or in one of
// its folders. It returns "" if none that counts was changed since a time.
func newestAppendOnly(dir string, since time.Time, counts func(path string) bool) (newest string) {
	for _, path := range pathsIn(dir) {
		for _, path := range append(pathsIn(path), path) {
			if !counts(path) {
				continue
			}
			info, err := os.Stat(path)
			if err == nil && info.ModTime().After(since) && isAppendOnly(headOf(path)) {
				newest, since = path, info.ModTime()
			}
		}
	}
	return newest
}

// isOfShard reports whether a file is in a data directory that has a shard's list of its cluster.
func isOfShard(path string) bool {
	if path == "" {
		return false
	}
	dir, name := filepath.Dir(path), filepath.Base(path)
	if partName.MatchString(name) || filepath.Ext(name) == manifestSuffix {
		dir = filepath.Dir(dir)
	}
	return slices.ContainsFunc(pathsIn(dir), func(path string) bool {
		return filepath.Ext(path) == ".conf" && nodesHead.Match(headOf(path))
	})
}

// redisDirectory says how to import a directory in which the file at path has data of Redis. head is
// the unpacked beginning of that file. An RDB file is recommended only if nothing casts doubt on it.
func redisDirectory(path string, head []byte) string {
	const what = "this is a data directory of Redis"
	if rdb.DoubtsOf(head).IsShard || isOfShard(path) {
		return what + ", with only one shard of a Redis Cluster: " + useCluster
	}
	if found := newestAppendOnly(filepath.Dir(path), time.Time{}, func(string) bool { return true }); found != "" {
		return what + ", with append-only files: " + useAppendOnly(found)
	}
	return what + ": import each RDB file by itself, such as " + printable(filepath.Base(path))
}

// useAppendOnly says how to import the append-only file that a source belongs to. Only Redis reads
// all its parts. Without the right settings it would start with older data, or with none.
func useAppendOnly(source string) string {
	path := pathOf(source)
	if isOfShard(path) {
		return "it is from one shard of a Redis Cluster, so " + useCluster
	}
	settings := loadingSettings(path)
	if settings == "" {
		return "give import the whole folder that Redis has written, unpacked and with the manifest, to learn the next step"
	}
	return `keep a copy of the files, start "redis-server ` + settings + ` --appendonly yes --save '' --port 6390", ` +
		`and run "raftcask import redis://127.0.0.1:6390"; but if Redis last ran with "appendonly no", these files are old`
}

// loadingSettings returns the settings with which Redis loads the append-only file that path belongs
// to. It returns "" if the file is packed, or is a part without its manifest.
func loadingSettings(path string) string {
	if path == "" || strings.ContainsFunc(path, unicode.IsControl) {
		return ""
	}
	dir, name := filepath.Dir(path), strings.TrimSuffix(filepath.Base(path), manifestSuffix)
	part := partName.FindStringSubmatch(name)
	if part != nil {
		name = part[1]
	}
	if manifestHead.Match(headOf(filepath.Join(dir, name+manifestSuffix))) {
		return fmt.Sprintf("--dir %s --appenddirname %s --appendfilename %s", paths.ShellWord(filepath.Dir(dir)), paths.ShellWord(filepath.Base(dir)), paths.ShellWord(name))
	}
	if part == nil && isWholeAppendOnly(path) && !isPacked(path) {
		return fmt.Sprintf("--dir %s --appendfilename %s", paths.ShellWord(dir), paths.ShellWord(name))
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

// pathsIn returns what a directory has, and nothing for any other path.
func pathsIn(dir string) (found []string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		found = append(found, filepath.Join(dir, entry.Name()))
	}
	return found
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
	return unpackedHead(file, headBytes)
}

// unpackedHead returns up to size bytes, or nil if they cannot be unpacked.
func unpackedHead(from io.Reader, size int64) []byte {
	unpacked, err := compressed.Open(from)
	if err != nil {
		return nil
	}
	head, _ := io.ReadAll(io.LimitReader(unpacked, size))
	return head
}

package integration

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// fillAllEncodings writes each type in each encoding that the server has, and checks that it did.
func fillAllEncodings(t *testing.T, source *fileTarget, timedFields bool) {
	t.Helper()
	source.do("CONFIG SET list-max-listpack-size 5", "CONFIG SET list-compress-depth 1", "CONFIG SET stream-node-max-entries 3")
	encodings := map[string]string{
		"number": "int", "text": "embstr", "packed": "raw", "list:small": "listpack", "list:nodes": "quicklist", "set:numbers": "intset",
		"set:small": "listpack", "set:table": "hashtable", "hash:small": "listpack", "hash:table": "hashtable",
		"zset:small": "listpack", "zset:table": "skiplist", "jobs": "stream",
	}
	versions := []string{"6", "7"}
	if timedFields {
		versions, encodings["fields:small"], encodings["fields:table"] = append(versions, "8"), "listpackex", "hashtable"
	}
	source.replay(versions...)
	source.do("RPUSH list:small a 1", "SETBIT bits 70000 1", "GEOADD places 13.4 52.5 berlin", "SADD set:wide 5000000000 1",
		"RPUSH list:plain a "+strings.Repeat("large", 20_000)+" b")
	for key, want := range encodings {
		if got := source.do("OBJECT ENCODING " + key); got != want {
			t.Fatalf("%s has the encoding %s, want %s", key, got, want)
		}
	}
}

func TestDataOfTodaysServersArrivesWholeByFileAndLive(t *testing.T) {
	t.Parallel()
	for server, timedFields := range map[string]bool{"redis-server": true, "valkey-server": false} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			addr, n := rig.StartOfDebian13(t, server), startFileTarget(t)
			source := &fileTarget{T: t, addr: addr, redis: harness.DialRedis(t, addr)}
			fillAllEncodings(t, source, timedFields)
			wantEqual := func(way string) {
				t.Helper()
				if got, want := n.contents(), source.contents(); got != want {
					t.Fatalf("after %s:\n%.9000s\nwant\n%.9000s", way, got, want)
				}
				n.run(0, " 0 problems", "verify", "redis://"+addr, "--exact")
				n.do("FLUSHALL", "FUNCTION FLUSH")
			}
			dir, _ := mustReply(t, source.redis, "CONFIG", "GET", "dir").([]any)
			file := filepath.Join(fmt.Sprint(dir[1]), "dump.rdb")
			for policy, compression := range map[string]string{"noeviction": "yes", "allkeys-lru": "no", "allkeys-lfu": "yes"} { // each has its own records
				mustAll(t, source.redis, "CONFIG SET maxmemory-policy "+policy, "CONFIG SET rdbcompression "+compression, "SAVE")
				n.run(0, " 0 problems", "import", file)
				n.run(0, " 0 problems", "verify", file, "--exact")
				wantEqual("the import of a file with " + policy)
			}
			mustAll(t, source.redis, "CONFIG SET maxmemory-policy noeviction")
			n.run(0, " 0 problems", "import", "redis://"+addr)
			wantEqual("an import from the server")

			source.do("FLUSHALL", "FUNCTION FLUSH")
			move := harness.StartMove(t, "import", "redis://"+addr, "--addr", n.addr)
			move.Expect(moveReady)
			fillAllEncodings(t, source, timedFields)
			move.CutOver(0, moveEqual)
			wantEqual("import --follow")
		})
	}
}

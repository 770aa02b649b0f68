package integration

import (
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestWhatRaftcaskPrintsIsImportedInEveryDatabase copies keys from database 1 to database 2.
func TestWhatRaftcaskPrintsIsImportedInEveryDatabase(t *testing.T) {
	t.Parallel()
	n := startWithAPI(t, 1).Nodes[0]
	o := harness.RunShell(t, harness.TempDir(t), `export RAFTCASK_ADDR=`+n.Resp+`; exec 2>&1
		printf 'key;value\r\nempty;\r\nname;=Café\r\nodd;(list of 1)\r\n' > in.csv
		raftcask import in.csv --db 1
		for file in k.json k.jsonl.gz k.csv; do raftcask export $file --db 1; done
		raftcask do --db 1 RPUSH queue job
		raftcask export all.csv --addr redis://$RAFTCASK_ADDR/1 || echo "exit $?"
		raftcask list --values --db 1 > k.txt
		raftcask list --values --db 1 --output json > k.list
		raftcask watch --existing --count 4 --db 1 --output json > k.watch
		for file in k.*; do
			case $file in k.txt) format=--format=list;; k.watch) format=--format=jsonl;; *) format=;; esac
			raftcask import $file $format --db 2 --prefix $file/ || echo "$file: exit $?"
			raftcask verify in.csv --db 2 --prefix $file/ --exact
		done
		echo '[{"key":"f","flags":7,"value":"YQ=="}]' > flags.json
		raftcask import flags.json --db 2 || echo "exit $?"
		raftcask import flags.json
		raftcask export zero.csv || raftcask export zero.csv --db 0
		raftcask verify zero.csv
		sed s/7/8/ flags.json | raftcask verify - || echo "exit $?"
		raftcask backup copy
		raftcask import copy || echo "exit $?"`)
	if o.Code != 0 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "not exported: queue: it holds a list", "exit 1", "k.list/queue: it is a list", "k.list: exit 1", "k.txt: exit 1", "k.watch: exit 1",
		"exist only in database 0", "exit 1", "these have keys too: 1, 2", "the flags are 7, and 8 in the file", "exit 1", "this is a backup", "exit 1")
}

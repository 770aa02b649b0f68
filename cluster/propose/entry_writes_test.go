package propose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// changesOf returns the records of an entry's data as words.
func changesOf(t *testing.T, data []byte) (words []string) {
	t.Helper()
	term, _ := engine.BatchTerm(data)
	_, _, err := (&engine.Entry{Term: term, Kind: engine.KindData, Data: data}).Changes(func(c engine.Change) {
		key := strings.TrimPrefix(string(c.Key), keyspace.Prefix)
		switch {
		case c.Cleared:
			words = append(words, "flush")
		case c.Expired:
			words = append(words, "expired:"+key)
		case c.Deleted:
			words = append(words, "del:"+key)
		default:
			words = append(words, key+"="+string(c.Value))
		}
	})
	must(t, err)
	return words
}

func TestEveryWriteStaysInTheLog(t *testing.T) {
	set := func(tx *Tx, key, value string) { _ = tx.Put([]byte(key), []byte(value), 0) }
	inDatabase3 := string(keyspace.InDatabase(3, []byte("a")))
	for _, c := range []struct {
		name string
		ops  int
		op   func(tx *Tx, i int)
		want string
	}{
		{"a write shows its last effect", 2, func(tx *Tx, i int) { set(tx, "a", "x"); set(tx, "a", fmt.Sprint(i)) }, "[a=0 a=1]"},
		{"hidden keys have no watchers", 3, func(tx *Tx, i int) { set(tx, keyspace.Prefix+"h", fmt.Sprint(i)) }, "[h=2]"},
		{"other databases have watchers", 2, func(tx *Tx, i int) { set(tx, inDatabase3, fmt.Sprint(i)) }, fmt.Sprintf("[%[1]s=0 %[1]s=1]", inDatabase3[len(keyspace.Prefix):])},
		{"a failed write leaves the earlier one", 3, func(tx *Tx, i int) {
			tx.Try(func() bool { set(tx, "a", strings.TrimPrefix(value(tx, "a"), "(none)")+fmt.Sprint(i)); return i != 1 })
		}, "[a=0 a=02]"},
		{"an expiry stays before the new key", 2, func(tx *Tx, i int) { _ = tx.Put([]byte("a"), nil, int64(1-i)) }, "[a= expired:a a=]"},
		{"a flush begins an entry", 5, func(tx *Tx, i int) {
			if i == 1 || i == 2 {
				_ = tx.Clear()
			} else {
				set(tx, "a", fmt.Sprint(i))
			}
		}, "[a=0][flush][flush a=3 a=4]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) { // on a busy machine, the real clock would end an entry early
				p, r := testProposer(t, nil)
				mustAll(t, doN(p, c.ops, c.op))
				got := ""
				for _, data := range r.entries {
					got += fmt.Sprint(changesOf(t, data))
				}
				if got != c.want {
					t.Errorf("the log has %s, want %s", got, c.want)
				}
			})
		})
	}
}

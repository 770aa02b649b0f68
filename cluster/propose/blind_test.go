package propose

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

// TestSetInALongPipelineDoesWhatItDoesAlone: the effects and events of a SET must not depend on how
// many puts precede it in its entry. Each case has the commands that are applied before, and after
// a "|" those in the same entry.
func TestSetInALongPipelineDoesWhatItDoesAlone(t *testing.T) {
	large := "RPUSH k" + strings.Repeat(" "+strings.Repeat("j", 600), 5)
	for name, commands := range map[string]string{
		"plain": "SET k old|", "new": "|", "expired": "SET k old PX 5|", "large": large + "|", "large in the entry": "|" + large,
		"flushed": "SET k old,FLUSHDB|", "flushed in the entry": "SET k old|FLUSHDB", "announced": "|",
	} {
		applied, pending, _ := strings.Cut(commands, "|")
		run := func(tx *Tx, commands string) {
			for line := range strings.FieldsFuncSeq(commands, func(r rune) bool { return r == ',' }) {
				if line == "FLUSHDB" { // with a marker, as for many keys
					_ = tx.Flush(0)
				} else if reply := runIn(tx, 0, "%s", line); reply.IsErr() {
					t.Errorf("%s: %v", name, reply)
				}
			}
		}
		outcome := func(puts int) (effects []string, blind bool) {
			clock := clockAt(1000)
			p, _ := testProposerAt(t, clock.now, nil)
			mustAll(t, do(p, put(string(keyspace.Level), "2")))
			for line := range strings.SplitSeq(applied, ",") {
				mustAll(t, do(p, func(tx *Tx, _ int) { run(tx, line) }))
			}
			clock.Add(10)
			mustAll(t, do(p, func(tx *Tx, _ int) {
				for i := range puts {
					_ = tx.Put(fmt.Append(nil, "other", i), nil, 0)
				}
				if run(tx, pending); name == "announced" {
					tx.events = ^note.Setting(0)
				}
				tx.overlay.begin()
				blind = tx.putsBlindly([]byte("k"))
				_ = tx.Put([]byte("k"), []byte("v"), 0)
				for _, u := range tx.overlay.undo {
					effects = append(effects, fmt.Sprint(u.kind, u.old.deleted, u.old.expired, u.old.stale))
				}
			}))
			return effects, blind
		}
		alone, _ := outcome(0)
		among, blind := outcome(blindAfter)
		if !reflect.DeepEqual(alone, among) {
			t.Errorf("%s key: alone, a SET takes the steps %q, but in a pipeline %q", name, alone, among)
		}
		if want := name == "plain" || name == "new"; blind != want {
			t.Errorf("%s key: the put is blind: %v", name, blind)
		}
	}
}

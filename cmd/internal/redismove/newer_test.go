package redismove

// These tests play the answers of servers that are newer than the installed Redis.

import (
	"fmt"
	"math"
	"strings"
	"testing"
)

func TestHashThatValkeyListsAfterItsLastFieldHasExpired(t *testing.T) {
	from, to := newSide(), newSide()
	from.do("HSET", "k", "f", "v")
	to.do("SET", "k", "old")
	from.play = answering(map[string]any{"DUMP": "\x16 a hash of Valkey 9", "HSCAN": []any{"0", []any{}}})
	if said, j := importKey(t, from, to); said != "" || j.gone.Load() != 1 {
		t.Errorf("%d keys are gone; said %q", j.gone.Load(), said)
	}
	wantOnlyTheOldValue(t, to)
}

func TestJobThatXNACKHasReleasedCanBeClaimedAfterTheMove(t *testing.T) {
	from, to := newSide(), newSide()
	for line := range strings.Lines("XADD k 1-1 f a\nXADD k 2-1 f b\nXADD k 3-1 f c\nXGROUP CREATE k g 0\nXREADGROUP GROUP g w1 STREAMS k >") {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		from.do(args...)
	}
	from.play = answering(map[string]any{"DUMP": "a form of Redis 8.8", "XPENDING": []any{
		[]any{"1-1", "", int64(-1), int64(1)}, []any{"2-1", "w1", int64(5), int64(1)}, []any{"3-1", "", int64(-1), int64(math.MaxInt64)},
	}})
	said, j := importKey(t, from, to)
	if j.done.Load() != 1 {
		t.Fatal(said)
	}
	if err := compareGroups(t.Context(), &pair{job: j, from: from.serve, to: to.serve}, &key{name: "k", stored: "k"}); err != nil {
		t.Error(err)
	}
	if got := fmt.Sprint(at(to.do("XAUTOCLAIM", "k", "g", "w2", 60_000, 0, "JUSTID").Value, 1)); got != "[1-1 3-1]" {
		t.Errorf("a worker has claimed %s", got)
	}
}

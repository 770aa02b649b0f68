package redismove

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestOnlyADeletedKeyFailsTheImportNotAnExpiredOne(t *testing.T) {
	var copied copiedKeys
	defer copied.close()
	keys := []*key{
		{name: "drained"}, {name: "timed", expires: time.Now().Add(time.Hour)}, {name: "hash", kind: "hash"},
		{name: "stays"}, {name: "expired", expires: time.Now()}, {name: "fields", kind: "hash"}, {name: "uncopied"},
	}
	long := []*key{{name: strings.Repeat("x", copiedMemoryBytes/2)}} // so the list begins in a file
	for _, k := range keys {
		if err := errors.Join(copied.add(1, long), copied.add(0, []*key{k})); err != nil {
			t.Fatal(err)
		}
	}
	to := sideAfter(t, "RPUSH drained a", "SET timed v EX 3600", "HSET hash f v", "SET stays v", "SET expired v EX 20",
		"HSET fields f v", "HEXPIRE fields 20 FIELDS 1 f", "SET other v")
	var reported []string
	p := &pair{job: new(job), to: to.serve, outcome: func(k *key, _ error) { reported = append(reported, k.name) }}
	err := copied.each(0, func(keys []copiedKey) error {
		return p.reportDeleted(t.Context(), keys, func(names []string, found []bool) error {
			found[0] = names[0] == "stays"
			return nil
		})
	})
	if want := []string{"drained", "timed", "hash"}; err != nil || !slices.Equal(reported, want) || copied.recent.Len() >= copiedMemoryBytes {
		t.Errorf("reported %q, want %q; %d bytes in memory; %v", reported, want, copied.recent.Len(), err)
	}
}

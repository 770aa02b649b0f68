package engine

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestReadOnlyOpenRefusesWrites(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("a"), []byte("b")))
	view, err := OpenReadOnly("db", tinyOptions(noWrites(t, fs)))
	must(t, err)
	var batch Batch
	must(t, batch.Put([]byte("x"), nil, 0))
	c, err := view.Checkpoint()
	must(t, err)
	_, receiveErr := view.Receive(nil, nil)
	for what, err := range map[string]error{
		"Put": view.Put([]byte("x"), nil), "Delete": view.Delete([]byte("a")), "Write": view.Write(&batch),
		"Merge": view.Merge(t.Context()), "Sync": view.Sync(), "Receive": receiveErr, "Save": c.Save("x", nil),
		"Commit": view.Commit(9), "TruncateAfter": view.TruncateAfter(0),
	} {
		if !errors.Is(err, ErrReadOnly) {
			t.Errorf("%s: %v", what, err)
		}
	}
	c.Release()
	must(t, view.Close())
	must(t, s.Close())
	if _, err := OpenReadOnly("elsewhere", tinyOptions(fs)); !errors.Is(err, ErrNoStore) {
		t.Fatalf("a directory without a store: %v", err)
	}
}

// TestReadOnlyOpenReportsNoDamageThatASecondLookDoesNotFind: the first look may have read what the
// writer was about to replace.
func TestReadOnlyOpenReportsNoDamageThatASecondLookDoesNotFind(t *testing.T) {
	fs, want := smallStore(t)
	for bad := 1; bad > 0; bad++ {
		reads := 0
		view, err := OpenReadOnly("db", tinyOptions(simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind != simdisk.OpRead || !strings.HasSuffix(op.Name, ".seg") {
				return nil
			}
			if reads++; reads != bad && reads != bad+1 {
				return nil
			}
			return &simdisk.Fault{Mangle: func(p []byte) { p[0] ^= 1 }}
		})))
		if err != nil || view.Len() != len(want) {
			t.Fatalf("reads %d and %d saw other bytes: %v", bad, bad+1, err)
		}
		if reads < bad {
			bad = -1
		}
		must(t, view.Close())
	}
}

// TestVerifyBesideMergesFindsNoDamage: each merge removes a file just before Verify opens it.
func TestVerifyBesideMergesFindsNoDamage(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(mem))
	merges := 0
	fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpOpen && strings.HasSuffix(op.Name, ".seg") && merges < 5 {
			merges++
			must(t, errors.Join(s.Put([]byte("k"), fmt.Append(nil, merges)), s.Merge(t.Context())))
		}
		return nil
	})
	if report, err := Verify(t.Context(), "db", tinyOptions(fs)); err != nil || len(report.Damage) > 0 || merges < 5 {
		t.Errorf("beside %d merges: %+v, %v", merges, report, err)
	}
}

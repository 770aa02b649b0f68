package tree

import (
	"bytes"
	"errors"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// records is a Store without checks.
type records map[string][]byte

func (r records) Read(key []byte) []byte                   { return r[string(key)] }
func (r records) Write(key, value []byte, _ keyspace.Kind) { r[string(key)] = value }
func (r records) Delete(key []byte)                        { delete(r, string(key)) }
func (r records) Fail(err error)                           { panic(err) }

func (r records) value(head []byte) ([]byte, error) {
	return StringValue(head, keyspace.Pieces, func(key []byte) ([]byte, error) { return r.Read(key), nil })
}

func TestDamagedPiecesGiveAnErrorAndNoValue(t *testing.T) {
	want := bytes.Repeat([]byte("piece"), 3*PieceBytes)
	for name, damage := range map[string]func(*Tree, records){
		"":                func(*Tree, records) {},
		"a missing piece": func(_ *Tree, r records) { clear(r) },
		"a short piece":   func(tr *Tree, _ records) { tr.Put(pieceKey(0), []byte("short")) },
		"a long key":      func(tr *Tree, _ records) { tr.Put([]byte{0, 0, 0, 1, 0}, zeroPiece[:]) },
		"no length":       func(tr *Tree, _ records) { tr.Extra = nil },
		"a huge length":   func(tr *Tree, _ records) { tr.Extra = []byte{0xff, 0xff, 0xff, 0xff, 0x7f} },
	} {
		store := records{}
		tr := Open(store, nil)
		Cut(tr, want)
		tr.Save()
		damage(tr, store)
		got, err := store.value(tr.Save())
		if name == "" && !bytes.Equal(got, want) {
			t.Errorf("the intact string has %d bytes: %v", len(got), err)
		}
		if name != "" && !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
}

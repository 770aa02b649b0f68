package propose

import (
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// busyEngine runs a function after each call that finds keys.
type busyEngine struct {
	Engine
	meanwhile func()
}

func (e busyEngine) At(keys [][]byte) (*engine.ReadSnapshot, error) {
	defer e.meanwhile()
	return e.Engine.At(keys)
}

func (e busyEngine) Pin() *engine.Pin {
	defer e.meanwhile()
	return e.Engine.Pin()
}

func (e busyEngine) Read(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	defer e.meanwhile()
	return e.Engine.Read(key, maxBytes)
}

func (e busyEngine) ReadInto(key []byte, maxBytes int, buf []byte) ([]byte, engine.Item, error) {
	defer e.meanwhile()
	return e.Engine.ReadInto(key, maxBytes, buf)
}

func TestMGETShowsNoHalfOfAnMSET(t *testing.T) {
	p, r := testProposer(t, nil)
	writes := 0
	write := func() {
		writes++
		n := strconv.Itoa(writes)
		mustSend(t, p, "MSET", "a", n, "b", n)
	}
	write()
	call := callOf(0, "MGET", "a", "b")
	reply := call.Run(NewReadTx(busyEngine{r.store, write}), nil)
	if reply.IsErr() || writes == 1 {
		t.Fatalf("MGET answers %v, and %d writes have overtaken it", reply, writes-1)
	}
	if a, b := string(reply.Elems()[0].Bytes()), string(reply.Elems()[1].Bytes()); a != b || a == "" {
		t.Errorf("MGET shows half of an MSET: %q and %q", a, b)
	}
}

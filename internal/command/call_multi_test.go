package command_test

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
)

func evaluate(mem *commandtest.Memory, call command.Call) command.Reply {
	return mem.Run(call.Spec, call.Args)
}

func parse(t *testing.T, line string) command.Call {
	args := words(t, line)
	spec, _ := command.Find(args[0])
	return command.Call{Spec: spec, Args: args}
}

// TestForgedTransactionIsRefused: the leader gets transactions from other nodes, which may have
// another version.
func TestForgedTransactionIsRefused(t *testing.T) {
	good := command.TransactionCall([]command.Watched{{Key: []byte("w")}}, []command.Call{parse(t, "SET a 1"), parse(t, "GET a")})
	forge := func(change func(args [][]byte) [][]byte) command.Call {
		return command.Call{Spec: good.Spec, Args: change(slices.Clone(good.Args))}
	}
	header := good.Args[1]
	forged := []command.Call{
		forge(func(args [][]byte) [][]byte { return append(args, []byte("x")) }),
		forge(func(args [][]byte) [][]byte { return args[:len(args)-1] }),
		forge(func(args [][]byte) [][]byte { return args[:2] }),
		forge(func(args [][]byte) [][]byte { args[3] = []byte("PING"); return args }),
		forge(func(args [][]byte) [][]byte { args[3] = []byte("EXEC"); return args }),
		forge(func(args [][]byte) [][]byte { args[3] = []byte("nonsense"); return args }),
	}
	for i := range header {
		forged = append(forged, forge(func(args [][]byte) [][]byte { args[1] = header[:i]; return args }),
			forge(func(args [][]byte) [][]byte { args[1] = slices.Clone(header); args[1][i] = 0xff; return args }))
	}
	mem := commandtest.New()
	for _, call := range forged {
		if reply := evaluate(mem, call); !strings.HasPrefix(reply.Text(), "ERR not applied: ") || keysIn(mem) != 0 {
			t.Errorf("%q: %v, and there are %d keys", call.Args, reply, keysIn(mem))
		}
	}
	if reply := evaluate(mem, good); reply.String() != "1) OK\n2) \"1\"" {
		t.Errorf("the model of them: %v", reply)
	}
}

// TestTransactionIsBounded: all its writes and answers are in the leader's memory at the same time.
func TestTransactionIsBounded(t *testing.T) {
	mem := commandtest.New()
	evaluate(mem, command.Call{Spec: parse(t, "SET").Spec, Args: [][]byte{nil, []byte("big"), make([]byte, 1<<20)}})
	for _, line := range []string{"COPY big copy REPLACE", "GET big"} {
		calls := []command.Call{parse(t, "SET small 1")}
		for range 65 {
			calls = append(calls, parse(t, line))
		}
		if reply := evaluate(mem, command.TransactionCall(nil, calls)); !strings.HasPrefix(reply.Text(), "ERR not applied: the ") || keysIn(mem) != 1 {
			t.Errorf("%s: %.100v, and there are %d keys", line, reply, keysIn(mem))
		}
	}
}

// TestTransactionWithAnUnreadableValueHasNoEffect: the node's disk is damaged, but another node can
// apply the whole transaction.
func TestTransactionWithAnUnreadableValueHasNoEffect(t *testing.T) {
	mem := commandtest.New()
	for _, line := range []string{"GET bad", "MGET a bad", "APPEND bad x"} {
		call := command.TransactionCall(nil, []command.Call{parse(t, "SET a 1"), parse(t, line), parse(t, "SET b 1")})
		if reply := call.Run(damaged{mem}, nil); !strings.HasPrefix(reply.Text(), "ERR not applied: ") || keysIn(mem) != 0 {
			t.Errorf("%s: %v, and there are %d keys", line, reply, keysIn(mem))
		}
	}
}

// disturbed is a data set in which another client writes each key right after it was looked up.
type disturbed struct{ *commandtest.Memory }

func (d disturbed) Lookup(key []byte) (command.Meta, bool) {
	meta, found := d.Memory.Lookup(key)
	_ = d.Put(key, []byte("theirs"), 0)
	return meta, found
}

func TestWatchNoticesAWriteWhileItLooks(t *testing.T) {
	mem := commandtest.New()
	evaluate(mem, parse(t, "SET k v"))
	keys := [][]byte{[]byte("k")}
	call := command.WatchCall(keys)
	reply := call.Run(disturbed{mem}, nil)
	watched, ok := command.ParseWatched(keys, &reply)
	if !ok {
		t.Fatal(reply)
	}
	if reply := evaluate(mem, command.TransactionCall(watched, []command.Call{parse(t, "SET k mine")})); reply.Kind() != command.KindNilArray {
		t.Errorf("EXEC has overwritten what another client wrote: %v", reply)
	}
}

type damaged struct{ *commandtest.Memory }

func (d damaged) Get(key []byte) ([]byte, command.Meta, bool, error) {
	if string(key) == "bad" {
		return nil, command.Meta{}, false, errors.New("damaged")
	}
	return d.Memory.Get(key)
}

func (d damaged) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	return command.GetEach(d, keys, maxBytes)
}

// A leader of 0.12 takes the mode for a byte too many, as this one does with a mode that it lacks.
func TestOldLeaderRefusesAModeAndTheClientLearnsWhy(t *testing.T) {
	call := command.TxAtomic.Call(nil, []command.Call{parse(t, "SET a 1")})
	call.Args[1][len(call.Args[1])-1] = 99
	mem := commandtest.New()
	replies := []command.Reply{evaluate(mem, call)}
	command.ExplainOldLeader([]command.Call{call}, replies)
	if !strings.HasSuffix(replies[0].Text(), "upgrade the cluster first") || keysIn(mem) != 0 {
		t.Errorf("got %v, and there are %d keys", replies[0], keysIn(mem))
	}
}

func TestModeSurvivesForwardingAndNewRights(t *testing.T) {
	for _, mode := range []command.TxMode{command.TxAtomic, command.TxPreview} {
		for _, line := range []string{"GET a", "INCR a"} {
			sent := mode.Call([]command.Watched{{Key: []byte("w"), Index: 300}}, []command.Call{parse(t, line)})
			got, err := command.ParseCalls(command.AppendCalls(nil, []command.Call{sent.WithQueued(sent.Queued())}), 1<<10)
			if err != nil {
				t.Fatal(err)
			}
			anyNodeAnswers := mode == command.TxPreview && line == "GET a"
			if !bytes.Equal(got[0].Args[1], sent.Args[1]) || (got[0].Spec.Class == command.Read) != anyNodeAnswers {
				t.Errorf("%s in mode %d has become %q of class %d", line, mode, got[0].Args, got[0].Spec.Class)
			}
		}
	}
}

func keysIn(mem *commandtest.Memory) int { return mem.KeysByDatabase()[0] }

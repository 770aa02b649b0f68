package command_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval"
)

// weighed is a data set that counts the bytes that commands read.
type weighed struct {
	*commandtest.Memory
	element []byte // stands for * in a command
	bytes   int
}

func (w *weighed) Get(key []byte) ([]byte, command.Meta, bool, error) {
	value, meta, ok, err := w.Memory.Get(key)
	w.bytes += len(value)
	return value, meta, ok, err
}

func (w *weighed) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	part, meta, ok, err := w.Memory.GetPart(key, from, to)
	w.bytes += len(part)
	return part, meta, ok, err
}

func (w *weighed) call(line string) command.Call {
	call := command.Call{Args: bytes.Fields([]byte(line))}
	for i, arg := range call.Args {
		if string(arg) == "*" {
			call.Args[i] = w.element
		}
	}
	call.Spec, _ = command.Find(call.Args[0])
	if sub, _ := call.Spec.Sub(call.Args); sub != nil {
		call.Spec = sub
	}
	return call
}

func (w *weighed) run(call command.Call) command.Reply {
	w.bytes = 0
	return call.Run(w, w.Scripts)
}

// withElement returns collections of all types that have an element of a size.
func withElement(t *testing.T, size int, scripts command.Interpreter) *weighed {
	w := &weighed{Memory: commandtest.New(), element: bytes.Repeat([]byte("a"), size)}
	w.Scripts = scripts
	for _, line := range []string{
		"HSET h long * short 1", "HSET only long *", "HSET timed long * short 1", "HEXPIRE timed 900 FIELDS 1 long",
		"RPUSH l *", "SADD s *", "SADD few x y", "ZADD z 1 *", "ZADD lex 1 * 2 b 3 c 4 d",
		"XADD x 1-0 f *", "XADD x 2-0 f *", "XGROUP CREATE x g 0", "XREADGROUP GROUP g w STREAMS x >",
	} {
		if reply := w.run(w.call(line)); reply.IsErr() {
			t.Fatalf("%s: %v", line, reply)
		}
	}
	return w
}

// Each line is a series of commands. Their replies must be those beside a short element.
const besideALongElement = `
	HEXISTS h long; HEXISTS only none; HGET only none; HMGET only a b; HKEYS h; HRANDFIELD only; HRANDFIELD only -3; HRANDFIELD h 2
	HSCAN h 0 NOVALUES; HSCAN h 0 MATCH short; HSETNX h long x; HSETEX h FNX FIELDS 1 long x; HGETDEL only FIELDS 1 none
	HSET only other 1; HINCRBY only n 1; HDEL only other n; HDEL only long; HSET h long x; HGET h long
	HTTL h FIELDS 1 long; HEXPIRE h 900 FIELDS 1 long; HPTTL h FIELDS 1 long; HPERSIST h FIELDS 1 long; HEXPIRE h 0 FIELDS 1 long
	HKEYS timed; HEXISTS timed long; HEXPIRETIME timed FIELDS 1 long; HSETEX timed KEEPTTL FIELDS 1 long x; HGET timed long
	SISMEMBER s x; SMISMEMBER s x y; SADD s x y z; SREM s x y z; SREM s x; SMOVE few s x; SDIFF few s
	ZSCORE z x; ZMSCORE z x y; ZRANK z x; ZCOUNT z 0 9; ZRANGEBYSCORE z 2 9; ZLEXCOUNT z [b +; ZRANGEBYLEX lex [b +
	ZADD z 2 x 0 y; ZRANK z x; ZINCRBY z 1 x; ZPOPMAX z; ZREM z y; ZREMRANGEBYSCORE lex 2 9; ZCARD lex
	RPUSH l x; LPUSH l y; LPOS l x; LINSERT l BEFORE x z; LREM l 0 z; RPOP l; LPOP l; LSET l 0 x; LRANGE l 0 -1
	RPUSH l x; LTRIM l 1 1; LRANGE l 0 -1
	XINFO GROUPS x; XINFO CONSUMERS x g; XPENDING x g; XRANGE x 3 +; XSETID x 2-1; XADD x 3-0 f v; XREAD STREAMS x 2-0; XREADGROUP GROUP g w STREAMS x >
	XCLAIM x g v 0 1-0 JUSTID; XCLAIM x g w 9999 1-0; XAUTOCLAIM x g w 0 0 JUSTID; XDELEX x ACKED IDS 1 1-0; XACK x g 1-0; XDEL x 1-0
	XACKDEL x g IDS 1 2-0; XADD x 3-0 f v; XTRIM x MINID 2 DELREF; XTRIM x MAXLEN ~ 0; XLEN x`

func TestCommandsDoNotReadALongElementThatTheyDoNotReturn(t *testing.T) {
	const size = 100_000
	scripts := eval.New(eval.Limits{Time: time.Minute})
	ways := map[string]func(w *weighed, line string) command.Call{
		"alone": (*weighed).call,
		"in a transaction": func(w *weighed, line string) command.Call {
			return command.TransactionCall(nil, []command.Call{w.call(line)})
		},
		"in a script": func(w *weighed, line string) command.Call {
			return w.call("EVAL return(redis.call(unpack(ARGV))) 0 " + line)
		},
	}
	for way, call := range ways {
		for series := range strings.Lines(strings.TrimSpace(besideALongElement)) {
			short, long := withElement(t, 10, scripts), withElement(t, size, scripts)
			for line := range strings.SplitSeq(series, ";") {
				want, got := short.run(call(short, line)), long.run(call(long, line))
				if got.String() != want.String() || got.IsErr() || long.bytes > size/10 {
					t.Errorf("%s, %s: %.200v after reading %d bytes, want %v", strings.TrimSpace(line), way, got, long.bytes, want)
				}
			}
			if problems := long.Audit(); len(problems) > 0 {
				t.Errorf("%s: %v", series, problems)
			}
		}
	}
}

func TestLengthOfAFieldDoesNotCostItsValue(t *testing.T) {
	const size = 100_000
	w := withElement(t, size, nil)
	for line, most := range map[string]int64{"HSTRLEN h long": size, "MEMORY USAGE h": size + 1000} {
		if got := w.run(w.call(line)).Int(); got < size || got > most || w.bytes > size/10 {
			t.Errorf("%s: %d after reading %d bytes", line, got, w.bytes)
		}
	}
}

// An estimate from a few leaves, as that of MEMORY USAGE, misses an element that is much longer
// than the others.
func TestRangeWithSizesCountsEveryNodeAndReadsNoLeaf(t *testing.T) {
	const long, short = 1 << 20, 3000
	for _, add := range []string{"HSET k f%d %s", "RPUSH k %d %s", "SADD k %d %s", "ZADD k %d %s", "XADD k %d-1 f %s"} {
		w := &weighed{Memory: commandtest.New(), element: bytes.Repeat([]byte("a"), long)}
		stored := func() (sum int64) {
			w.Scan(0, w.Len(), func(key []byte, m command.Meta) { sum += int64(2*len(key) + m.ValueLen + 40) })
			return sum
		}
		empty := stored()
		w.run(w.call(fmt.Sprintf(add, 1, "*")))
		for i := range short {
			w.run(w.call(fmt.Sprintf(add, i+2, fmt.Sprintf("%040d", i))))
		}
		want := stored() - empty
		got := w.run(w.call("RANGE k SIZES")).Elems()[2].Elems()[0].Elems()[1].Int()
		if got != want || got < long+40*short || w.bytes > 40*short/4 {
			t.Errorf("%s: %d after reading %d bytes, and the records have %d", add, got, w.bytes, want)
		}
	}
}

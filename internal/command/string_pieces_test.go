package command_test

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// scale is observed, and weighs what a command reads and writes.
type scale struct {
	*observed
	bytes int
	grows bool
}

func newScale(t *testing.T) *scale { return &scale{observed: newObserved(t)} }

func (s *scale) NoteGrowth() { s.grows = true }

func (s *scale) Get(key []byte) ([]byte, command.Meta, bool, error) {
	value, meta, found, err := s.Memory.Get(key)
	s.bytes += len(value)
	return value, meta, found, err
}

func (s *scale) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	part, meta, found, err := s.Memory.GetPart(key, from, to)
	s.bytes += len(part)
	return part, meta, found, err
}

func (s *scale) Put(key, value []byte, expireAt int64) error {
	s.bytes += len(value)
	return s.Memory.Put(key, value, expireAt)
}

func (s *scale) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	s.bytes += len(value)
	return s.Memory.Write(key, value, expireAt, kind)
}

func callOf(args ...string) *command.Call {
	call := &command.Call{}
	for _, arg := range args {
		call.Args = append(call.Args, []byte(arg))
	}
	call.Spec, _ = command.Find(call.Args[0])
	call.Spec, _ = call.Spec.Sub(call.Args)
	return call
}

func (s *scale) weigh(args ...string) command.Reply {
	s.bytes, s.grows, s.events = 0, false, nil
	return callOf(args...).Run(s, nil)
}

func (s *scale) inPieces(key string) bool {
	meta, _ := s.Lookup([]byte(key))
	return meta.Kind == keyspace.Pieces
}

func (s *scale) allowBodies() {
	_ = s.Memory.Put(keyspace.Level, keyspace.FormatLevel(keyspace.LevelBodies), 0)
}

// join makes one record of a string in pieces.
func (s *scale) join(key string) {
	if s.inPieces(key) {
		s.weigh("SET", key, string(s.weigh("GET", key).Bytes()), "KEEPTTL")
	}
}

// TestStringInPiecesAnswersAsOneRecordDoes sends the same commands to a store in which each string
// is one record before each command.
func TestStringInPiecesAnswersAsOneRecordDoes(t *testing.T) {
	seed := seedtest.New(t)
	rng, whole, cut := rand.New(rand.NewPCG(seed, 0)), newScale(t), newScale(t)
	whole.MaxValueBytes, cut.MaxValueBytes = 100_000, 100_000
	cut.allowBodies()
	now := whole.Clock()
	whole.Clock, cut.Clock = func() time.Time { return now }, func() time.Time { return now }
	place := func() int {
		return max(0, []int{rng.IntN(104_000), rng.IntN(40)*tree.PieceBytes + rng.IntN(18) - 9}[rng.IntN(2)])
	}
	fill := func(word string) string {
		switch word {
		case "K":
			return string(rune('a' + rng.IntN(3)))
		case "AT":
			return fmt.Sprint(place())
		case "±AT":
			return fmt.Sprint(place() * (1 - 2*rng.IntN(2)))
		case "N":
			return fmt.Sprint(8*place() + rng.IntN(8))
		case "B":
			return fmt.Sprint(rng.IntN(2))
		case "T":
			return []string{"u1", "u8", "i13", "u63", "i64"}[rng.IntN(5)]
		case "V":
			return strings.Repeat([]string{"\x00", "\xff", "ab\x00"}[rng.IntN(3)], []int{0, 1, 9, 2048, 30_000}[rng.IntN(5)])
		}
		return word
	}
	lines := strings.Split(strings.Repeat("SETBIT K N B;BITFIELD K INCRBY T N 77 GET T N SET T N 1;", 4)+
		"BITFIELD K SET T N 0 OVERFLOW FAIL INCRBY u2 N 9;BITFIELD_RO K GET T N;GETBIT K N;BITCOUNT K;BITCOUNT K N N BIT;"+
		"BITPOS K B;BITPOS K B ±AT;BITPOS K B N N BIT;BITOP XOR K K K;APPEND K V;SETRANGE K AT V;GETRANGE K ±AT ±AT;"+
		"GET K;STRLEN K;MGET K K none;TYPE K;DUMP K;OBJECT ENCODING K;EXPIRE K 900;PERSIST K;GETEX K EX 800;TTL K;"+
		"SET K V EX 700;SET K V EX 700;PEXPIRE K 600000;EXPIRE K 500;MOVE K 1;"+
		"SET K V GET;SET K V IFREV 0;GETDEL K;DELEX K IFEQ V;RENAME K K;COPY K K REPLACE;INCR K;LLEN K;PFCOUNT K;"+
		"SCAN 0 TYPE list;SORT list BY nosort GET *", ";")
	whole.weigh("RPUSH", "list", "a", "b")
	cut.weigh("RPUSH", "list", "a", "b")
	met := 0
	for range 3000 {
		args := strings.Fields(lines[rng.IntN(len(lines))])
		for i := range args {
			args[i] = fill(args[i])
		}
		if cut.inPieces(args[1]) {
			met++
		}
		want, got := whole.weigh(args...), cut.weigh(args...)
		if !slices.Equal(flat(got), flat(want)) || !slices.Equal(cut.events, whole.events) {
			t.Fatalf("seed %d: %.30q: got %.100v %v, want %.100v %v", seed, args, got, cut.events, want, whole.events)
		}
		whole.join("a")
		whole.join("b")
		whole.join("c")
	}
	if problems := cut.Audit(); problems != nil || met < 300 {
		t.Errorf("seed %d: %d commands have met pieces; %v", seed, met, problems)
	}
}

// flat returns the parts of a reply. It is much faster than Reply.String for binary values.
func flat(r command.Reply) []string {
	parts := []string{fmt.Sprint(r.Kind(), r.Int(), r.Text()), string(r.Bytes())}
	for _, elem := range r.Elems() {
		parts = append(parts, flat(elem)...)
	}
	return parts
}

func TestBitCostsAPieceAndNotTheBitmap(t *testing.T) {
	s := newScale(t)
	s.weigh("SET", "b", strings.Repeat("\x55", 2_500_000))
	for _, line := range []string{"EXPIRE b 900", "GETBIT b 9", "BITFIELD b GET u8 0"} {
		s.weigh(strings.Fields(line)...)
		if s.inPieces("b") {
			t.Fatalf("%s has cut the string", line)
		}
	}
	s.weigh("SETBIT", "b", "0", "1")
	for line := range strings.Lines(`SETBIT b 10000000 1
		BITFIELD b INCRBY u8 #2000000 1
		SETBIT new 19000000 1
		GETBIT b 9000000
		BITCOUNT b 70000 70001
		BITPOS b 1 70000
		GETRANGE b 70000 70100
		SETRANGE b 70000 x
		APPEND b x
		STRLEN b
		MEMORY USAGE b
		EXPIRE b 800
		RENAME b c`) {
		args := strings.Fields(line)
		estimate := callOf(args...).EffectBytesOn(func() command.Tx { return s })
		if slices.Contains([]string{"SETBIT", "BITFIELD", "SETRANGE", "APPEND"}, args[0]) && estimate > 8<<10 {
			t.Errorf("%s is expected to log %d bytes", args, estimate)
		}
		if reply := s.weigh(args...); reply.IsErr() || s.bytes > 32<<10 {
			t.Errorf("%s reads and writes %d bytes: %v", args, s.bytes, reply)
		}
	}
	s.weigh("SET", "c", strings.Repeat("x", 100_000))
	if problems := s.Audit(); problems != nil || s.inPieces("c") {
		t.Errorf("SET has not made one record: %v", problems)
	}
}

// forms has the commands that give the string k each of its forms.
var forms = map[string][]string{
	"one record": nil,
	"a body":     {"EXPIRE k 900", "EXPIRE k 900"},
	"pieces":     {"SETRANGE k 0 x"},
}

func newScaleWith(t *testing.T, value string, lines []string) *scale {
	s := newScale(t)
	s.allowBodies()
	s.weigh("SET", "k", value)
	for _, line := range lines {
		s.weigh(strings.Fields(line)...)
	}
	return s
}

func TestPartOfALongStringCostsThatPart(t *testing.T) {
	for form, lines := range forms {
		s := newScaleWith(t, strings.Repeat("x", 1_000_000), lines)
		for line, want := range map[string]string{
			"GETRANGE k 500000 500002":     `"xxx"`,
			"GETBIT k 4000001":             "(integer) 1",
			"BITCOUNT k 500000 500007":     "(integer) 32",
			"BITPOS k 1 500000":            "(integer) 4000001",
			"BITFIELD_RO k GET u8 #500000": "1) (integer) 120",
			"BITFIELD k GET u8 #500000":    "1) (integer) 120",
			"SETBIT k 4000001 1":           "(integer) 1",
			"SET k y IFEQ x":               "(nil)",
			"DELEX k IFEQ x":               "(integer) 0",
			"STRLEN k":                     "(integer) 1000000",
			"OBJECT ENCODING k":            `"raw"`,
			"MEMORY USAGE k":               "(integer) 10",
		} {
			if reply := s.weigh(strings.Fields(line)...); !strings.HasPrefix(reply.String(), want) || s.bytes > 8<<10 {
				t.Errorf("%s: %s reads %d bytes, and answers %v", form, line, s.bytes, reply)
			}
		}
	}
}

func TestBitsAreCountedAndFoundInEveryRangeOfEachForm(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	value := []byte("x" + strings.Repeat("\x00", 40_000) + strings.Repeat("\xff", 40_000))
	for range 5 {
		value[1+rng.IntN(len(value)-1)] = byte(rng.Uint32())
	}
	for form, lines := range forms {
		s := newScaleWith(t, string(value), lines)
		for range 100 {
			first := rng.IntN(8 * len(value))
			last := min(first+rng.IntN(1<<rng.IntN(20)), 8*len(value)-1)
			ones, found := 0, [2]int{-1, -1}
			for at := last; at >= first; at-- {
				bit := bits.OnesCount8(value[at/8] & (0x80 >> (at % 8)))
				ones, found[bit] = ones+bit, at
			}
			for name, want := range map[string]int{"BITCOUNT k": ones, "BITPOS k 0": found[0], "BITPOS k 1": found[1]} {
				line := fmt.Sprint(name, " ", first, last, " BIT")
				if got := s.weigh(strings.Fields(line)...); got.Int() != int64(want) {
					t.Fatalf("seed %d, %s: %s answers %v, want %d", seed, form, line, got, want)
				}
			}
		}
	}
}

func TestStringWithoutItsBodyIsDamagedAndCanBeDeleted(t *testing.T) {
	s := newScaleWith(t, strings.Repeat("x", 50_000), forms["a body"])
	head, _, _, _ := s.Get([]byte("k"))
	body, _ := tree.BodyOf(head)
	if err := s.Delete(body.Key); err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"GET k", "MGET k", "GETRANGE k 5 9", "APPEND k x", "RENAME k l"} {
		if reply := s.weigh(strings.Fields(line)...); !strings.Contains(reply.Text(), "damaged") {
			t.Errorf("%s answers %.80v", line, reply)
		}
	}
	if reply := s.weigh("DEL", "k"); reply.Int() != 1 {
		t.Errorf("DEL answers %v", reply)
	}
}

// TestCopyOfARenewedStringCountsAsALargeWrite: otherwise small writes would wait behind many.
func TestCopyOfARenewedStringCountsAsALargeWrite(t *testing.T) {
	s := newScaleWith(t, strings.Repeat("x", 1_000_000), forms["a body"])
	for line, large := range map[string]bool{"RENAME k l": true, "COPY k l": true, "APPEND k x": true, "EXPIRE k 9": false, "GETEX k EX 9": false} {
		if estimate := callOf(strings.Fields(line)...).EffectBytesOn(func() command.Tx { return s }); (estimate >= 1_000_000) != large {
			t.Errorf("%s is expected to log %d bytes", line, estimate)
		}
	}
}

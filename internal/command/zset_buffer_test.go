package command_test

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// board is a large sorted set at a feature level. It counts what is written.
type board struct {
	*observed
	*rand.Rand
	members, records, bytes int
	brief                   *tree.Cache // not nil while it reads as a node does
}

func newBoard(t testing.TB, level, members int) *board {
	b := &board{observed: newObserved(t), Rand: rand.New(rand.NewPCG(1, 2)), members: members}
	if err := b.Put(keyspace.Level, keyspace.FormatLevel(level), 0); err != nil {
		t.Fatal(err)
	}
	for i := 0; i < members; {
		args := []string{"ZADD", "z"}
		for end := i + 1000; i < end; i++ {
			args = append(args, strconv.Itoa(i), fmt.Sprintf("m:%010d", i))
		}
		b.run(args...)
	}
	b.records, b.bytes = 0, 0
	return b
}

func (b *board) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	b.records, b.bytes = b.records+1, b.bytes+len(key)+len(value)
	return b.observed.Write(key, value, expireAt, kind)
}

func (b *board) NodeCache() *tree.Cache {
	if b.brief != nil {
		return b.brief
	}
	return b.observed.NodeCache()
}

func (b *board) run(args ...string) command.Reply {
	call := command.Call{}
	for _, arg := range args {
		call.Args = append(call.Args, []byte(arg))
	}
	call.Spec, _ = command.Find(call.Args[0])
	b.events = nil
	reply := call.Run(b, nil)
	if reply.IsErr() {
		b.t.Fatalf("%.60q: %s", args, reply.Text())
	}
	return reply
}

func (b *board) member() string { return fmt.Sprintf("m:%010d", b.IntN(b.members)) }
func (b *board) rank() string   { return strconv.Itoa(b.IntN(b.members)) }
func (b *board) rescore()       { b.run("ZADD", "z", b.rank(), b.member()) }

// Below the level, no record may have the form that older nodes cannot read.
func TestWriteBufferSavesRecordsAndChangesNoAnswer(t *testing.T) {
	const members, rounds = 20_000, 3000
	plain, buffered := newBoard(t, keyspace.LevelWriteBuffer-1, members), newBoard(t, keyspace.LevelWriteBuffer, members)
	for range rounds {
		plain.rescore()
		buffered.rescore()
	}
	if plain.records < 5*rounds || buffered.records > 7*rounds/2 {
		t.Errorf("%d ZADD write %d records below the level, and %d at it", rounds, plain.records, buffered.records)
	}
	for i := range rounds {
		rank := plain.IntN(members / 2)
		from, to, member := strconv.Itoa(rank), strconv.Itoa(rank+20), plain.member()
		for _, args := range [][]string{{"ZADD", "z", plain.rank(), plain.member()}, {"ZINCRBY", "z", "-7", member}, [][]string{
			{"ZRANK", "z", member}, {"ZREM", "z", member}, {"ZPOPMIN", "z"}, {"ZPOPMAX", "z"}, {"ZCOUNT", "z", from, to},
			{"ZRANGE", "z", from, to, "REV", "WITHSCORES"}, {"ZREMRANGEBYSCORE", "z", from, to}, {"ZADD", "z", from, member + strings.Repeat("x", 40)},
		}[i%8]} {
			if want, got := plain.run(args...), buffered.run(args...); !reflect.DeepEqual(got, want) {
				t.Fatalf("round %d, %q: %v, and without the buffer %v", i, args, got, want)
			}
		}
	}
	buffered.run("COPY", "z", "copy")
	buffered.run("DEL", "z")
	if !reflect.DeepEqual(buffered.run("ZRANGE", "copy", "0", "-1", "WITHSCORES"), plain.run("ZRANGE", "z", "0", "-1", "WITHSCORES")) {
		t.Error("the copy differs")
	}
	if problems := buffered.Audit(); len(problems) > 0 {
		t.Error(problems)
	}
}

func BenchmarkWriteBuffer(b *testing.B) {
	for _, level := range []int{keyspace.LevelWriteBuffer - 1, keyspace.LevelWriteBuffer} {
		z := newBoard(b, level, 100_000)
		for range 100_000 {
			z.rescore()
		}
		for name, run := range map[string]func(){
			"ZADD":   z.rescore,
			"ZRANK":  func() { z.run("ZRANK", "z", z.member()) },
			"ZRANGE": func() { from := z.IntN(z.members); z.run("ZRANGE", "z", strconv.Itoa(from), strconv.Itoa(from+99)) },
		} {
			b.Run(fmt.Sprintf("%s/level=%d", name, level), func(b *testing.B) {
				b.ReportAllocs()
				z.records, z.bytes, z.brief = 0, 0, nil
				if name != "ZADD" {
					z.brief = &tree.Cache{Brief: true}
				}
				for b.Loop() {
					run()
				}
				b.ReportMetric(float64(z.records)/float64(b.N), "records/op")
				b.ReportMetric(float64(z.bytes)/float64(b.N), "written-B/op")
			})
		}
	}
}

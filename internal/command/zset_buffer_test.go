package command_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// board is a large sorted set. It counts what is written.
type board struct {
	*observed
	*rand.Rand
	members, records, bytes int
	brief                   *tree.Cache // not nil while it reads as a node does
}

func newBoard(t testing.TB, members int) *board {
	b := &board{observed: newObserved(t), Rand: rand.New(rand.NewPCG(1, 2)), members: members}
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

func TestWriteBufferSavesRecordsAndChangesNoAnswer(t *testing.T) {
	const members, rounds = 20_000, 3000
	type scored struct {
		score int
		name  string
	}
	z, scores := newBoard(t, members), map[string]int{}
	for i := range members {
		scores[fmt.Sprintf("m:%010d", i)] = i
	}
	for range rounds {
		member, score := z.member(), z.IntN(members)
		scores[member] = score
		z.run("ZADD", "z", strconv.Itoa(score), member)
	}
	if z.records > 7*rounds/2 { // without the buffer, each writes 5
		t.Errorf("%d ZADD write %d records", rounds, z.records)
	}
	var model []scored
	for name, score := range scores {
		model = append(model, scored{score, name})
	}
	order := func(a, b scored) int { return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.name, b.name)) }
	slices.SortFunc(model, order)
	want := func(reply command.Reply, part []scored) {
		t.Helper()
		var got []scored
		for name := range reply.All() {
			got = append(got, scored{name: string(name.Bytes())})
		}
		if !slices.EqualFunc(got, part, func(a, b scored) bool { return a.name == b.name }) {
			t.Fatalf("got %d members, and not the %d from %v on", len(got), len(part), part[0])
		}
	}
	for i := range rounds {
		rank := z.IntN(len(model) - 20)
		m := model[rank]
		if got := z.run("ZRANK", "z", m.name).Int(); got != int64(rank) {
			t.Fatalf("round %d: %s has the rank %d, want %d", i, m.name, got, rank)
		}
		want(z.run("ZRANGE", "z", strconv.Itoa(rank), strconv.Itoa(rank+19)), model[rank:rank+20])
		switch i % 8 {
		case 0:
			z.run("ZREMRANGEBYRANK", "z", strconv.Itoa(rank), strconv.Itoa(rank+19))
			model = slices.Delete(model, rank, rank+20)
		case 1:
			z.run("ZREM", "z", m.name)
			model = slices.Delete(model, rank, rank+1)
		case 2:
			z.run("ZPOPMIN", "z")
			z.run("ZPOPMAX", "z")
			model = model[1 : len(model)-1]
		default:
			change := z.IntN(members) - m.score
			z.run("ZINCRBY", "z", strconv.Itoa(change), m.name)
			m.score += change
			model = slices.Delete(model, rank, rank+1)
			place, _ := slices.BinarySearchFunc(model, m, order)
			model = slices.Insert(model, place, m)
		}
	}
	z.run("COPY", "z", "copy")
	z.run("DEL", "z")
	want(z.run("ZRANGE", "copy", "0", "-1"), model)
	if problems := z.Audit(); len(problems) > 0 {
		t.Error(problems)
	}
}

func BenchmarkWriteBuffer(b *testing.B) {
	z := newBoard(b, 100_000)
	for range 100_000 {
		z.rescore()
	}
	for name, run := range map[string]func(){
		"ZADD":   z.rescore,
		"ZRANK":  func() { z.run("ZRANK", "z", z.member()) },
		"ZRANGE": func() { from := z.IntN(z.members); z.run("ZRANGE", "z", strconv.Itoa(from), strconv.Itoa(from+99)) },
	} {
		b.Run(name, func(b *testing.B) {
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

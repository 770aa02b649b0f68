package world

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
)

// boardMembers is enough for a sorted set to get a write buffer, also after some removals.
const boardMembers = 2400

const fillBoard = `local all = {} for i = 1, ARGV[1] do all[2*i-1], all[2*i] = i, 'm' .. i end return redis.call('ZADD', KEYS[1], unpack(all))`

// board is a large sorted set with a single writer, which therefore knows what it must have.
type board struct {
	slot
	scores map[string]int // empty until the set is filled
	lost   bool           // a write has no answer
}

// rankOnce changes a large sorted set, and compares parts of it with a map.
func rankOnce(p *program) {
	b := &board{slot: slot{program: p, id: "board"}, scores: map[string]int{}}
	p.repeat(time.Second, func() {
		if !b.lost {
			b.change()
		}
		if !b.lost && len(b.scores) > 0 {
			b.compare()
		}
	})
}

// write reports whether the command was applied.
func (b *board) write(args ...string) bool {
	reply, answered := b.do(args...)
	b.lost = !answered
	return answered && !hadNoMemory(reply)
}

func (b *board) change() {
	member := func(i int) string { return "m" + strconv.Itoa(i) }
	switch removed := member(1 + rand.IntN(boardMembers)); {
	case len(b.scores) == 0:
		if b.write("EVAL", fillBoard, "1", b.id, strconv.Itoa(boardMembers)) {
			for i := 1; i <= boardMembers; i++ {
				b.scores[member(i)] = i
			}
		}
	case rand.IntN(4) == 0:
		if b.write("ZREM", b.id, removed) {
			delete(b.scores, removed)
		}
	default:
		args, changed := []string{"ZADD", b.id}, map[string]int{}
		for range 1 + rand.IntN(12) {
			name, score := member(1+rand.IntN(boardMembers)), rand.IntN(boardMembers)
			args, changed[name] = append(args, strconv.Itoa(score), name), score
		}
		if b.write(args...) {
			maps.Copy(b.scores, changed)
		}
	}
}

func (b *board) compare() {
	const span = 60
	low, below := rand.IntN(boardMembers), 0
	var want []string
	for name, score := range b.scores {
		if score < low {
			below++
		} else if score < low+span {
			want = append(want, name)
		}
	}
	if len(want) == 0 {
		return
	}
	slices.SortFunc(want, func(x, y string) int { return cmp.Or(b.scores[x]-b.scores[y], cmp.Compare(x, y)) })
	c := plain{net: b.net, addr: b.anyMachine().at(respPort)}
	defer c.close()
	got, answered := answerOf(c.do(time.Second, "ZRANGE", b.id, strconv.Itoa(below), strconv.Itoa(below+len(want)-1)))
	if answered && b.objects(rightAnswers, fmt.Sprint(got) != fmt.Sprint(want), false) {
		b.object(rightAnswers, "from rank %d on, the sorted set has %v, and not %v", below, got, want)
	}
}

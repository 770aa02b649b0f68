package command_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// modelField is a field as Redis's documentation describes it. A time of 0 is never.
type modelField struct {
	value string
	at    int64
}

type modelHash map[string]modelField

// expire is the answer of the HEXPIRE family for one field.
func (h modelHash) expire(name, condition string, at, now int64) int64 {
	f, found := h[name]
	holds := map[string]bool{"": true, "NX": f.at == 0, "XX": f.at != 0, "GT": f.at != 0 && at > f.at, "LT": f.at == 0 || at < f.at}
	switch {
	case !found:
		return -2
	case !holds[condition]:
		return 0
	case at <= now:
		delete(h, name)
		return 2
	}
	h[name] = modelField{f.value, at}
	return 1
}

func textsOf(r command.Reply) (texts []string) {
	for e := range r.All() {
		if texts = append(texts, string(e.Bytes())); e.Kind() == command.KindInt {
			texts[len(texts)-1] = strconv.FormatInt(e.Int(), 10)
		}
	}
	return texts
}

// fieldsRun sends random commands to two hashes, and to their models.
type fieldsRun struct {
	runner
	*rand.Rand
	hashes map[string]modelHash
	names  int
}

func (r *fieldsRun) want(got any, want any, args ...any) {
	r.t.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.t.Fatalf("%.200v at %d: got %.300v, want %.300v", fmt.Sprintln(args...), r.clock.UnixMilli(), fmt.Sprint(got), fmt.Sprint(want))
	}
}

// each sends a command that ends with a list of fields, and compares its answer for each.
func (r *fieldsRun) each(model func(name string) int64, args ...any) {
	n := 1 + r.IntN(r.names/2)
	args = append(args, "FIELDS", n)
	var want []int64
	for range n {
		name := r.name()
		args, want = append(args, name), append(want, model(name))
	}
	r.want(textsOf(r.do(args...)), want, args...)
}

func (r *fieldsRun) name() string { return "field-" + strconv.Itoa(r.IntN(r.names)) }

func (r *fieldsRun) step() {
	key, other := "a", "b"
	if r.IntN(3) == 0 {
		key, other = other, key
	}
	now, h, name := r.clock.UnixMilli(), r.hashes[key], r.name()
	for _, h := range r.hashes {
		maps.DeleteFunc(h, func(_ string, f modelField) bool { return f.at != 0 && f.at <= now })
	}
	f, found := h[name]
	switch r.IntN(14) {
	case 0, 1:
		args, before := []any{"HSET", key}, len(h)
		for range 1 + r.IntN(r.names) {
			name, value := r.name(), strconv.Itoa(r.IntN(1000))
			args, h[name] = append(args, name, value), modelField{value: value}
		}
		r.want(r.do(args...).Int(), len(h)-before, args...)
	case 2, 3, 4, 5:
		seconds, condition := int64(r.IntN(6)), []string{"", "", "NX", "XX", "GT", "LT"}[r.IntN(6)]
		at, args := now+1000*seconds, []any{"HEXPIRE", key, seconds}
		switch r.IntN(4) {
		case 0:
			at += int64(r.IntN(1000))
			args = []any{"HPEXPIRE", key, at - now}
		case 1:
			at -= at % 1000
			args = []any{"HEXPIREAT", key, at / 1000}
		case 2:
			args = []any{"HPEXPIREAT", key, at}
		}
		if condition != "" {
			args = append(args, condition)
		}
		r.each(func(name string) int64 { return h.expire(name, condition, at, now) }, args...)
	case 6:
		r.each(func(name string) int64 {
			f, found := h[name]
			if !found {
				return -2
			}
			h[name] = modelField{value: f.value}
			return min(2*f.at-1, 1)
		}, "HPERSIST", key)
	case 7:
		n, _ := strconv.Atoi(f.value) // 0 for a missing field
		h[name] = modelField{strconv.Itoa(n + 1), f.at}
		r.want(r.do("HINCRBY", key, name, 1).Int(), n+1, "HINCRBY", name)
	case 8:
		delete(h, name)
		r.want(r.do("HDEL", key, name).Int() == 1, found, "HDEL", name)
	case 9:
		r.want(string(r.do("HGET", key, name).Bytes()), f.value, "HGET", name)
	case 10:
		r.move(key, other)
	case 11:
		r.compare(key)
	default:
		r.clock = r.clock.Add(time.Duration(r.IntN(1500)) * time.Millisecond)
	}
}

func (r *fieldsRun) move(from, to string) {
	if len(r.hashes[from]) == 0 {
		return
	}
	r.hashes[to] = maps.Clone(r.hashes[from])
	switch r.IntN(4) {
	case 0:
		r.do("COPY", from, to, "REPLACE")
	case 1:
		r.do("RESTORE", to, 0, string(r.do("DUMP", from).Bytes()), "REPLACE")
	case 2:
		r.do("RENAME", from, to)
		clear(r.hashes[from])
	default:
		r.do("DEL", to)
		clear(r.hashes[to])
	}
}

// compare reads a hash in every way. Then it sets the clock back, which must not change the hash.
func (r *fieldsRun) compare(key string) {
	h, now := r.hashes[key], r.clock.UnixMilli()
	names := slices.Sorted(maps.Keys(h))
	var scanned []string
	for cursor := "0"; ; {
		page := r.do("HSCAN", key, cursor, "COUNT", 20, "NOVALUES").Elems()
		if scanned, cursor = append(scanned, textsOf(page[1])...), string(page[0].Bytes()); cursor == "0" {
			break
		}
	}
	for _, got := range [][]string{scanned, textsOf(r.do("HKEYS", key))} {
		r.want(slices.Sorted(slices.Values(got)), names, "HSCAN or HKEYS")
	}
	picked := textsOf(r.do("HRANDFIELD", key, max(len(h)-1, 0)))
	picked = slices.DeleteFunc(slices.Compact(picked), func(name string) bool { return h[name].value == "" })
	r.want(len(picked), max(len(h)-1, 0), "HRANDFIELD")
	r.want(r.do("EXISTS", key).Int(), min(len(h), 1), "EXISTS")
	for name, answer := range map[string]func(at int64) int64{
		"HTTL": func(at int64) int64 { return (at - now + 999) / 1000 }, "HPEXPIRETIME": func(at int64) int64 { return at },
	} {
		r.each(func(name string) int64 {
			if f, found := h[name]; !found {
				return -2
			} else if f.at != 0 {
				return answer(f.at)
			}
			return -1
		}, name, key)
	}
	r.clock = r.clock.Add(-time.Minute)
	r.want(r.do("HLEN", key).Int(), len(h), "HLEN by an earlier clock")
	r.clock = r.clock.Add(time.Minute)
}

// TestFieldsExpireAsInAModel stands in for a comparison with Redis 7.4, which Debian lacks.
func TestFieldsExpireAsInAModel(t *testing.T) {
	for seed, names := range []int{4, 30, 400} {
		t.Run(fmt.Sprint(names, " names"), func(t *testing.T) {
			r := &fieldsRun{newRunner(t), rand.New(rand.NewPCG(uint64(seed), 1)), map[string]modelHash{"a": {}, "b": {}}, names}
			r.db = seed
			for range 20_000 / (5 + names/10) {
				r.step()
			}
			if problems := r.mem.Audit(); problems != nil {
				t.Error(problems)
			}
			r.do("DEL", "a", "b")
			if r.mem.Audit(); r.mem.Len() != 1 {
				t.Errorf("%d records besides the level outlive the hashes", r.mem.Len()-1)
			}
		})
	}
}

func TestKeyTooLongForATimerGetsNoTimes(t *testing.T) {
	s := newRunner(t)
	long := strings.Repeat("k", command.MaxKeyBytes-keyspace.FieldTimerOverhead+1)
	s.do("HSET", long, "f", "v")
	if reply := s.try("HEXPIRE", long, 10, "FIELDS", 1, "f"); !strings.HasPrefix(reply.Text(), "ERR not applied: the key of") {
		t.Errorf("HEXPIRE: %v", reply)
	}
	if got := textsOf(s.do("HTTL", long, "FIELDS", 1, "f")); got[0] != "-1" {
		t.Errorf("HTTL: %v", got)
	}
}

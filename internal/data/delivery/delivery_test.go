package delivery

import (
	"math"
	"reflect"
	"slices"
	"testing"
)

const (
	storedID     = "\x03\x00\x00\x00\x00\x00\x00\x01\x02random"
	storedRecord = "\x01\xd0\x0f\x05queue\x02\x02\x00\x03job\x00"
	sentPop      = storedID + "\x0f" + storedID + "\x05other"

	storedSorted = "\x02\x00\x03set\x00\x09\x3f\xf8\x00\x00\x00\x00\x00\x00a\x08\xff\xf0\x00\x00\x00\x00\x00\x00"
	sharingPop   = "\xff" + storedID + storedID + "\x00"
)

func TestFormatsOfLevelSevenStay(t *testing.T) {
	id := NewID(3, 258, [6]byte([]byte("random")))
	record := Record{List: []byte("queue"), Right: true, ExpireAt: 1000, Resets: []byte{2, 0}, Elements: [][]byte{[]byte("job"), {}}}
	pop := Pop{ID: id, Confirmed: []ID{id}, Except: [][]byte{[]byte("other")}}
	for want, got := range map[string][]byte{
		"\x00raftcask:P" + storedID: id.Key(), "\x00raftcask:P" + storedID + "+": id.RenewalKey(),
		storedRecord: record.Encode(), sentPop: pop.Append(nil),
	} {
		if string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFormatsOfLevelEightStay(t *testing.T) {
	id := NewID(3, 258, [6]byte([]byte("random")))
	first := Record{List: []byte("set"), Elements: [][]byte{[]byte("a")}, Scores: []float64{1.5}}
	second := Record{List: []byte("set"), Elements: [][]byte{{}}, Scores: []float64{math.Inf(-1)}}
	joined, _ := second.Join(first.Encode())
	for want, got := range map[string][]byte{storedSorted: joined, sharingPop: (&Pop{ID: id, Shared: &id}).Append(nil)} {
		if string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOnlyAlikePopsJoinARecordThatHasRoom(t *testing.T) {
	list, elements := []byte("queue"), [][]byte{[]byte("job")}
	plain := Record{List: list, Elements: elements}
	for name, other := range map[string]Record{
		"another key":    {List: []byte("queue2"), Elements: elements},
		"another end":    {List: list, Elements: elements, Right: true},
		"another expiry": {List: list, Elements: elements, ExpireAt: 1},
		"another type":   {List: list, Elements: elements, Scores: []float64{1}},
		"resets":         {List: list, Elements: elements, Resets: []byte{1}},
	} {
		_, joins := other.Join(plain.Encode())
		_, isJoined := plain.Join(other.Encode())
		if joins || isJoined {
			t.Errorf("%s: joins %t, is joined %t", name, joins, isJoined)
		}
	}
	full := Record{List: list, Elements: [][]byte{make([]byte, shareBytes)}}
	if _, joins := plain.Join(full.Encode()); joins {
		t.Error("a full record takes in a further pop")
	}
	pop := Record{List: list, Elements: slices.Repeat([][]byte{make([]byte, MaxTokenBytes)}, 3)}
	for stored, joins := pop.Encode(), true; joins; stored, joins = pop.Join(stored) {
		if shared, err := ParseRecord(stored); err != nil || !shared.MayHaveTokens() {
			t.Fatalf("%d tokens share a record: %v", len(shared.Elements), err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, whole := range []string{storedRecord, sentPop, storedSorted, sharingPop} {
		for n := range len(whole) + 1 {
			f.Add([]byte(whole[:n]))
		}
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if record, err := ParseRecord(b); err == nil {
			if again, err := ParseRecord(record.Encode()); !reflect.DeepEqual(again, record) {
				t.Errorf("%v became %v, %v", record, again, err)
			}
		}
		if pop, err := ParsePop(b); err == nil {
			if again, err := ParsePop(pop.Append(nil)); !reflect.DeepEqual(again, pop) {
				t.Errorf("%v became %v, %v", pop, again, err)
			}
		}
	})
}

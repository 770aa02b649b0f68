package delivery

import (
	"reflect"
	"testing"
)

const (
	storedID     = "\x03\x00\x00\x00\x00\x00\x00\x01\x02random"
	storedRecord = "\x01\xd0\x0f\x05queue\x02\x02\x00\x03job\x00"
	sentPop      = storedID + "\x0f" + storedID + "\x05other"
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

func FuzzParse(f *testing.F) {
	for _, whole := range []string{storedRecord, sentPop} {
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

package note

import (
	"bytes"
	"reflect"
	"testing"
)

func TestNotesKeepTheirFormat(t *testing.T) {
	notes := []Note{
		{Kind: Message, Name: []byte("news"), Body: []byte("hi")},
		{Kind: ShardMessage, Name: []byte{}, Body: []byte{}},
		{Kind: Event, Number: EventNumber(3, OnKeyevent|List), Name: []byte("del"), Body: []byte("k")},
		{Kind: Writer, Number: 300, Name: []byte{}, Body: []byte("k")},
	}
	const stored = "\x02" + "\x01\x00\x04news\x02hi" + "\x02\x00\x00\x00" + "\x03\x0e\x03del\x01k" + "\x04\xac\x02\x00\x01k"
	var ext []byte
	for _, n := range notes {
		ext = Append(ext, n)
	}
	if string(ext) != stored {
		t.Errorf("got %q, want %q", ext, stored)
	}
	if got, err := Parse([]byte(stored)); err != nil || !reflect.DeepEqual(got, notes) {
		t.Errorf("got %v, %v", got, err)
	}
	if db, on := notes[2].Where(); db != 3 || on != OnKeyevent {
		t.Errorf("the event is in database %d, on %q", db, on)
	}
	if _, err := Parse([]byte(stored[:len(stored)-1])); err == nil {
		t.Error("notes that are cut short were accepted")
	}
	if got, err := Parse([]byte("raftcask-cluster\x00id")); got != nil || err != nil {
		t.Errorf("another extension has the notes %v, %v", got, err)
	}
}

func FuzzParse(f *testing.F) {
	f.Add([]byte("\x02\x01\x00\x04news\x02hi"))
	f.Fuzz(func(t *testing.T, ext []byte) {
		notes, _ := Parse(ext)
		var again []byte
		for _, n := range notes {
			again = Append(again, n)
		}
		if got, err := Parse(again); err != nil || !reflect.DeepEqual(got, notes) {
			t.Errorf("%v became %v, %v", notes, got, err)
		}
	})
}

func FuzzParseSetting(f *testing.F) {
	for _, text := range []string{"KEA", "Egx", "An", "", "m", "?"} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		s, err := ParseSetting(string(text))
		if known := len(bytes.Trim(text, letters+"A")) == 0; known != (err == nil) {
			t.Fatalf("%q: %v", text, err)
		}
		if again, err := ParseSetting(s.String()); again != s || err != nil {
			t.Errorf("%q is shown as %q, which is read as %q, %v", text, s, again, err)
		}
	})
}

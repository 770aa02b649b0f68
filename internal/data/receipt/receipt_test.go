package receipt

import (
	"reflect"
	"testing"
)

func FuzzParse(f *testing.F) {
	f.Add(Receipt{Number: 300, Closed: true, Replies: []byte("x")}.Encode())
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, value []byte) {
		r, err := Parse(value)
		if err != nil {
			return
		}
		if again, err := Parse(r.Encode()); err != nil || !reflect.DeepEqual(again, r) {
			t.Errorf("%+v came back as %+v, %v", r, again, err)
		}
	})
}

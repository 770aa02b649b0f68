package input

import (
	"encoding/json"
	"testing"
)

func TestJSONThatWouldLoseSomethingIsRefused(t *testing.T) {
	for text, refused := range map[string]bool{
		`{"a":1,"b":{"a":2},"c":[{"a":3},{"a":"\"a\":"}]}`: false,
		`["\ud83d\ude00","\\ud800","\ufffd"]`:              false,
		`{"a":{"b":1},"a":2}`:                              true,
		`{"a":1,"\u0041" :2}`:                              true,
		`"\ud83d"`:                                         true,
		`"\ude00\ud83d"`:                                   true,
	} {
		if err := CheckJSON([]byte(text)); (err != nil) != refused {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// FuzzCheckJSON: no text causes a panic, and nothing that package json writes is refused.
func FuzzCheckJSON(f *testing.F) {
	f.Add(`{"a":"\ud83d\ude00"}:"\ud83d\u`)
	f.Fuzz(func(t *testing.T, text string) {
		_ = CheckJSON([]byte(text))                               // any result is right
		written, _ := json.Marshal(map[string]string{text: text}) // strings never fail
		if err := CheckJSON(written); err != nil {
			t.Errorf("%s: %v", written, err)
		}
	})
}

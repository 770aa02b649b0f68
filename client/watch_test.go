package client

import (
	"slices"
	"testing"
)

func TestListHasTheValueOfABitmapThatChangesMeanwhile(t *testing.T) {
	node, c := newPair(t)
	event := func(key string) string { return "*4\r\n" + bulk("set") + bulk(key) + "$-1\r\n:6\r\n" }
	node.answer(func(args []string) string {
		switch {
		case args[0] == "RANGE" && args[1] == "a":
			return "*3\r\n:5\r\n:0\r\n*0\r\n"
		case args[0] == "RANGE":
			return "*3\r\n:6\r\n:0\r\n*0\r\n"
		case args[0] == "CHANGES":
			return "*2\r\n" + bulk("6") + "*2\r\n" + event("active") + event("backlog")
		case slices.Equal(args, []string{"GETREV", "active"}):
			return "*2\r\n" + bulk("bits") + ":7\r\n"
		case args[0] == "GETREV":
			return "-WRONGTYPE the key holds a list\r\n"
		}
		return serve
	})
	entries, _, err := c.List(t.Context(), "a", WithPrefixes("b"))
	if err != nil || len(entries) != 2 || string(entries[0].Value) != "bits" || entries[1].Value != nil {
		t.Errorf("got %+v, %v", entries, err)
	}
}

// TestWatchOfExistingKeysYieldsOnlyChanges: writes to other keys move the cursor, and once made a
// program reload its configuration every two seconds.
func TestWatchOfExistingKeysYieldsOnlyChanges(t *testing.T) {
	for name, test := range map[string]struct {
		options []WatchOption
		want    []Cursor
	}{
		"existing keys":              {[]WatchOption{WithExisting()}, []Cursor{"5", "8", "20"}},
		"existing keys and a cursor": {[]WatchOption{WithExisting(), After("5")}, []Cursor{"6", "8", "20"}},
		"only a cursor":              {[]WatchOption{After("5")}, []Cursor{"6", "7", "8", "9"}},
	} {
		t.Run(name, func(t *testing.T) {
			node, c := newPair(t)
			listed := ":5"
			node.answer(func(args []string) string {
				if args[0] == "RANGE" {
					return "*3\r\n" + listed + "\r\n:0\r\n*0\r\n"
				}
				if args[0] != "CHANGES" {
					return serve
				}
				switch args[slices.Index(args, "AFTER")+1] {
				case "5":
					return "*2\r\n" + bulk("6") + "*0\r\n"
				case "6":
					return "*2\r\n" + bulk("7") + "*0\r\n"
				case "7":
					return "*2\r\n" + bulk("8") + "*1\r\n*4\r\n" + bulk("set") + bulk("k") + bulk("v") + ":8\r\n"
				case "8":
					return "*2\r\n" + bulk("9") + "*0\r\n"
				}
				listed = ":20" // the key is gone by then, so the new listing has no event
				return "-TOOOLD 15\r\n"
			})
			var got []Cursor
			for changes, err := range c.Watch(t.Context(), "k", test.options...) {
				if err != nil {
					t.Fatal(err)
				}
				got = append(got, changes.Cursor)
				if len(got) == len(test.want) {
					break
				}
			}
			if !slices.Equal(got, test.want) {
				t.Errorf("the watch yields at %q, want %q", got, test.want)
			}
		})
	}
}

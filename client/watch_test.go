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

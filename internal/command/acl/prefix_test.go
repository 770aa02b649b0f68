package acl_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

func TestOnePatternMustCoverTheWholePrefix(t *testing.T) {
	for _, c := range []struct {
		rules, command string
		allowed        bool
	}{
		{"~app/*", "range app/", true},
		{"~app/*", "delprefix app/x", true},
		{"~app/*", "range app", false},
		{"~app/", "range app/", false},
		{"~app/?", "range app/x", false},
		{"~app/*.conf", "range app/a.conf", false},
		{"~*/public/*", "range app/public/", true},
		{`~app/\*`, "range app/*", false},
		{"~app/[a*", "range app/a", false},
		{"%R~app/*", "range app/", true},
		{"%R~app/*", "delprefix app/", false},
		{"%W~app/*", "range app/", false},
	} {
		users, err := acl.New("").Set("u", []string{"on", "+@all", c.rules})
		if err != nil {
			t.Fatal(err)
		}
		args := bytes.Fields([]byte(c.command))
		spec, _ := command.Find(args[0])
		if refusal := users.Find("u").Check(spec, args); (refusal == nil) != c.allowed || refusal != nil && !strings.Contains(refusal.Text(), "a key") {
			t.Errorf("%s, %s: %v", c.rules, c.command, refusal)
		}
	}
}

package acl

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

func allows(u *User, line string) bool {
	var args [][]byte
	for word := range strings.FieldsSeq(line) {
		args = append(args, []byte(word))
	}
	spec, _ := command.Find(args[0])
	return u.Check(spec, args) == nil
}

func TestRulesOfRedisAreAccepted(t *testing.T) {
	const rules = "-@all +@read -debug +hset -config|rewrite +xgroup|create +debug|sleep +select|0 -function"
	for _, channels := range []string{"resetchannels", "&*", "resetchannels &rule:+set"} {
		users, err := Parse(set(t, New(""), "u", "on nopass ~* "+channels+" "+rules).Text())
		if err != nil {
			t.Fatal(err)
		}
		u := users.Find("u")
		if want := "user u on nopass ~* " + channels + " " + rules; u.String() != want {
			t.Errorf(" got %s\nwant %s", u, want)
		}
		for line, want := range map[string]bool{"SELECT 0": true, "SELECT 1": false, "GET a": true, "SET a b": false, "FUNCTION LIST": false} {
			if allows(u, line) != want {
				t.Errorf("%s is allowed: %v", line, !want)
			}
		}
		if allows(set(t, users, "u", "-@connection").Find("u"), "SELECT 0") {
			t.Error("a later rule does not take the first argument away")
		}
	}
}

func TestMisspeltRulesAreRefused(t *testing.T) {
	for rule := range strings.FieldsSeq("+ - +@ +@nope -debgu +config|nope +xgroup|nope -select|0 +select| +config|get|x +nope|x +|x +@read|x") {
		if _, err := New("").Set("u", []string{rule}); err == nil {
			t.Errorf("%s is accepted", rule)
		}
	}
}

// TestEarlierVersionsSkipNewRules: these versions apply each word as it stands, and switch a user
// off if they do not know one.
func TestEarlierVersionsSkipNewRules(t *testing.T) {
	words := strings.Fields(set(t, New(""), "u", "on ~a* &* +@all -debug -get -fcall +get|a").Find("u").stored())
	read := newUser("u", "")
	for _, word := range words[2:] {
		if err := read.apply(word); err != nil {
			t.Fatalf("%s: %v", word, err)
		}
	}
	if want := "user u on ~a* &* +@all -get"; read.String() != want {
		t.Errorf(" got %s\nwant %s", read, want)
	}
}

func TestCountedKeysAndNewGroupsAreChecked(t *testing.T) {
	u := set(t, New(""), "u", "on ~mine:* ~exact +@all -@hash").Find("u")
	for line, want := range map[string]bool{"FCALL f 1 mine:a other": true, "FCALL f 2 mine:a other": false, "GET exact": true, "GET exactly": false} {
		if allows(u, line) != want {
			t.Errorf("%s is allowed: %v", line, !want)
		}
	}
	hset := &command.Spec{Name: "hset", Arity: -4, Class: command.Write, Group: "hash", FirstKey: 1, LastKey: 1, Step: 1}
	if what, _ := u.Denies(hset, [][]byte{[]byte("hset"), []byte("mine:a"), nil, nil}); what != "hset" {
		t.Error("-@hash does not forbid HSET")
	}
}

func numbered(format string, n int) []string {
	words := make([]string, n)
	for i := range words {
		words[i] = fmt.Sprintf(format, i)
	}
	return words
}

func TestEveryListOfAUserHasALimit(t *testing.T) {
	for format, limit := range map[string]int{"~k%d:*": maxPatterns, "&c%d": maxPatterns, "+select|%d": maxRules - 1, "#%064d": maxPasswords} {
		words := numbered(format, limit+1)
		full, err := New("").Set("u", words[:limit])
		if err != nil {
			t.Fatalf("%d times %s: %v", limit, format, err)
		}
		if _, err := full.Set("u", words[limit:]); err == nil || !strings.Contains(err.Error(), "the limit is") {
			t.Errorf("one more %s: %v", format, err)
		}
	}
	many, err := Parse([]byte(strings.Join(numbered("user u%d\n", maxUsers-1), "") + "user default on\n"))
	if err != nil {
		t.Fatal(err)
	}
	for what, c := range map[string]struct {
		users *Users
		name  string
		rules []string
	}{
		"users":     {many, "new", nil},
		"name":      {New(""), strings.Repeat("n", maxNameBytes+1), nil},
		"words":     {New(""), "u", slices.Repeat([]string{"on"}, maxWords+1)},
		"passwords": {New(""), "u", slices.Repeat([]string{">p"}, maxPasswords+1)},
	} {
		if _, err := c.users.Set(c.name, c.rules); err == nil || !strings.Contains(err.Error(), "the limit is") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestStoredUserBeyondALimitKeepsWorking(t *testing.T) {
	users, err := Parse([]byte("user default on +get " + strings.Join(numbered("~k%d", 4*maxPatterns), " ") + "\n"))
	if err != nil {
		t.Fatal(err)
	}
	if u := set(t, users, Default, "+set").Find(Default); !allows(u, "SET k39999 v") || allows(u, "GET k40000") {
		t.Error("the user has other keys than before")
	}
}

// A release switches a user off if a rule names a command that it does not know.
func TestRulesAboutNewCommandsWaitForTheirLevel(t *testing.T) {
	laterNames := strings.Fields("changes consul delprefix etcd lease msetex once range") // of releases up to the last
	for _, spec := range command.All() {
		_, ofRedis := lacking()[spec.Name]
		released := slices.Contains(firstNames(), spec.Name) || slices.Contains(laterNames, spec.Name)
		if !ofRedis && !released && NeedsLevel("-"+spec.Name) == nil {
			t.Errorf("no release knows %s, so NeedsLevel must hold a rule about it back", spec.Name)
		}
	}
}

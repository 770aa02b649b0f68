package acl

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

func set(t *testing.T, users *Users, name, rules string) *Users {
	t.Helper()
	next, err := users.Set(name, strings.Fields(rules))
	if err != nil {
		t.Fatal(err)
	}
	return next
}

// TestWhoMayDoWhat has rules of a user, and the commands that they forbid and allow.
func TestWhoMayDoWhat(t *testing.T) {
	for rules, commands := range map[string]string{
		"allkeys +@read":                    "no SET a b; yes GET a; yes MGET a b; yes AUTH x; no PING; no FLUSHALL; no ACL LIST",
		"~a* %R~b* %W~c* +@all -@admin":     "yes SET a b; no SET b b; yes GET b; no GET c; yes SET c x EX 5; no SET c x GET; yes SET c GET; no SET c x IFEQ y; no SET c x IFNE y; yes EXISTS c; no EXISTS d",
		"~a* %R~b* %W~c* allcommands":       "yes COPY b c; no COPY c b; no RENAME b c; yes RENAME a c; no MSET a 1 b 2; no INCR c; yes MGET a b; no MGET a c; no WATCH d",
		"~a +@all -@dangerous":              "no FLUSHALL; no FLUSHDB; no RAFTCASK STATUS; no RAFTCASK REMOVE n1; yes RAFTCASK READMODE STRONG; no ACL SETUSER a on; yes ACL WHOAMI; no CONFIG SET a b; no KEYS *",
		"~a +@all -@administration":         "no FLUSHALL; no FLUSHDB; no RAFTCASK STATUS; yes RAFTCASK READMODE STRONG; no ACL SETUSER a on; yes ACL LIST; no CONFIG SET a b; yes CONFIG GET a; yes KEYS *",
		"~a +raftcask|read +get":            "yes RAFTCASK READ ANY GET a; no RAFTCASK READ ANY GET b; no RAFTCASK READ ANY STRLEN a; no RAFTCASK STATUS",
		"allkeys +@all -config +config|get": "yes CONFIG GET a; no CONFIG SET a b; no CONFIG HELP",
		"+@all -command +command|docs":      "yes COMMAND DOCS; no COMMAND; no COMMAND COUNT",
		"allkeys +@all reset":               "no GET a; yes HELLO",
	} {
		user := set(t, New(""), "u", rules+" on").Find("u")
		for line := range strings.SplitSeq(commands, "; ") {
			want, text, _ := strings.Cut(line, " ")
			var args [][]byte
			for word := range strings.FieldsSeq(text) {
				args = append(args, []byte(word))
			}
			spec, ok := command.Find(args[0])
			if !ok {
				t.Fatal(text)
			}
			if refused := user.Check(spec, args); (refused == nil) != (want == "yes") {
				t.Errorf("%s: %s: %v", rules, text, refused)
			}
		}
	}
}

func TestUsersAreReadBack(t *testing.T) {
	users := set(t, New("first"), "alice", "on >secret >other ~a* %R~b &c* -@all +@read -get +config|get")
	again, err := Parse(users.Text())
	if err != nil || string(again.Text()) != string(users.Text()) {
		t.Fatalf("%v\n%s\n%s", err, again.Text(), users.Text())
	}
	if strings.Contains(string(users.Text()), "secret") {
		t.Errorf("a password is stored as it is: %s", users.Text())
	}
	for password, want := range map[string]bool{"secret": true, "other": true, "first": false, "": false} {
		if got := again.Find("alice").Accepts(password); got != want {
			t.Errorf("%q: %v", password, got)
		}
	}
	users = set(t, again, "alice", "<secret")
	if alice := users.Find("alice"); alice.Accepts("secret") || !alice.Accepts("other") || set(t, users, "alice", "off").Find("alice").Accepts("other") {
		t.Error("a password or a user that was taken away is still good")
	}
	if set(t, users, "alice", "nopass resetpass").Find("alice").Accepts("x") {
		t.Error("a user without any password is let in")
	}
}

// TestUserWhoIsOffRunsNoScript: the script comes through a node that does not know yet that the
// user is off. The user has no ID, like the first user of each cluster.
func TestUserWhoIsOffRunsNoScript(t *testing.T) {
	get, _ := command.Find([]byte("get"))
	who := command.Caller{User: Default}
	for rule, want := range map[string]string{"on": "", "off": "The user does not exist or is off"} {
		if got := set(t, New(""), Default, rule).Caller(who).Refusal(get, [][]byte{[]byte("get"), []byte("k")}); got != want {
			t.Errorf("%s: %q", rule, got)
		}
	}
}

// TestVersionsWithoutIDsReadTheSameUsers: these versions apply all words after the name as rules,
// and store no IDs.
func TestVersionsWithoutIDsReadTheSameUsers(t *testing.T) {
	alice := set(t, New(""), "alice", "on >secret ~a* %R~b &c* +@all -get").Find("alice")
	read := newUser("alice", "")
	for _, word := range strings.Fields(alice.stored())[2:] {
		if err := read.apply(word); err != nil {
			t.Fatalf("%s: %v", word, err)
		}
	}
	if read.String() != alice.String() {
		t.Errorf("%s\n%s", read, alice)
	}
	earlier := alice.String() + "\n" + string(New("").Text())
	if users, err := Parse([]byte(earlier)); err != nil || string(users.Text()) != earlier {
		t.Errorf("%v\n%s", err, earlier)
	}
}

func FuzzRules(f *testing.F) {
	f.Add("on >p ~a* %RW~b +get -@all +config|get &x")
	f.Fuzz(func(t *testing.T, rules string) {
		users, err := New("").Set("u", strings.Split(rules, "\x01"))
		if err != nil {
			return
		}
		again, err := Parse(users.Text())
		if err != nil || string(again.Text()) != string(users.Text()) {
			t.Fatalf("%v\n%q\n%q", err, again.Text(), users.Text())
		}
	})
}

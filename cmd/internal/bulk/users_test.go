package bulk

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func TestUsersAreReadAsRedisReadsTheirKindOfFile(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"users.acl", `user a on >"pw"`, `a: reset|on|>"pw";`},
		{"redis.conf", `user a on >"pw"`, `a: reset|on|>pw;`},
		{"-", `user a on >"pw"`, "ends in .conf or .acl"},
		{"-", `user a on >p"w`, `a: reset|on|>p"w;`},
		{"-", `user a on ">p w\x21" ""`, `a: reset|on|>p w!;`},
		{"-", "USER\ta\ton\t>pw", `a: reset|on|>pw;`},
		{"-", "port 6379\n  user a on >'pw'\nsave \"\"", `a: reset|on|>pw;`},
		{"-", "user a on\nusr b on", `line 2: it does not begin with "user"`},
		{"-", "port 1\nuser a on \">pw", "line 2: its quotes do not match"},
		{"-", "requirepass \"p w\"", "default: reset|on|>p w|~*|&*|+@all;"},
		{"-", "user default off\nrequirepass pw", "default: reset|off;"},
		{"-", "requirepass pw\naclfile /etc/users.acl", `the users are in "/etc/users.acl"`},
		{"-", "user a on +get +swapdb\nacl-pubsub-default allchannels\nrename-command SWAPDB \"\"", "a: reset|allchannels|on|+get|+swapdb|-SWAPDB;"},
		{"-", "user a on +get -@json -vadd -json.set -cluster|slot-stats", "a: reset|on|+get;"},
		{"-", "user a on +get -host: -post", "a: reset|on|+get;"},
		{"-", "port 1\naclfile \"\"\nuser a sanitize-payload on >pw", "a: reset|sanitize-payload|on|>pw;"},
		{"-", "port 1\nuser a nocommands on >pw", "a: reset|nocommands|on|>pw;"},
		{"-", "user a on +@all -flushal", `"-flushal" denies nothing`},
		{"-", "user a on +@all -@dangerou", `"-@dangerou" denies nothing`},
		{"-", "user a on +@all -config|sett", `"-config|sett" denies nothing`},
		{"-", "user a on +@all -config.set", `"-config.set" denies nothing`},
		{"-", "user a on +@all -json.set,-flushall", "Unknown command"},
		{"-", "user a on +@all\nrename-command FLUSHAL \"\"", `"-FLUSHAL" denies nothing`},
		{"-", "user a on +get +gett +@reed -FT.SEARCH -commandlog|reset", "a: reset|on|+get;"},
		{"-", "user a on +@all -scan, -keys", "Unknown command"},
		{"-", "user a on +@all -scan\x00 -keys", "line 1"},
		{"-", "user a on +@all -select|1", "Unknown command"},
	} {
		f, err := readUsers(c.text, c.name)
		got := fmt.Sprint(err)
		for i := 0; i < len(f.users) && err == nil; i++ {
			got += fmt.Sprintf("%s: %s;", f.users[i].name, strings.Join(f.users[i].rules, "|"))
		}
		if !isUsers([]byte(c.text)) || !strings.Contains(got, c.want) {
			t.Errorf("%s with %q: %s, want %s", c.name, c.text, got, c.want)
		}
	}
	for _, text := range []string{"user\talice\n", "user\tI am on holiday\n", "user\tbob -5 +3\n", "user\talice on and off\n", "key,value\nacl,\"\nuser a on >pw\n\"\n"} {
		if isUsers([]byte(text)) {
			t.Errorf("%q is taken for users", text)
		}
	}
}

func TestWhatRedisDeniesStaysDeniedThroughOwnCommands(t *testing.T) {
	for _, c := range []struct{ rules, denied, allowed string }{
		{"+@all", "", "range delprefix changes raftcask|leave"},
		{"+@read -keys -scan -randomkey", "range changes consul|read", "getrev consul|get"},
		{"+@read -@dangerous", "", "range"},
		{"+@all -@string", "range consul|get consul|write", "raftcask|leave"},
		{"+@all -FLUSHALL", "delprefix consul|prune", "range consul|write"},
		{"+@all -del", "delprefix delex consul|write lease|revoke", "range"},
		{"+@all -shutdown", "raftcask|leave raftcask|remove", "raftcask|backup raftcask|read"},
		{"+@all -sync -psync", "raftcask|backup raftcask|backup-follow", "raftcask|leave"},
		{"+@all -scan +scan", "", "range"},
		{"+@all -scan +range", "changes", "range"},
		{"+@all -scan #pbkdf2$" + strings.Repeat("A", 22) + "$" + strings.Repeat("A", 43), "", "range"},
	} {
		f, err := readUsers("user a on ~* "+c.rules, "-")
		if err != nil {
			t.Fatal(err)
		}
		for name := range strings.FieldsSeq(c.denied + " " + c.allowed) {
			want := slices.Contains(strings.Fields(c.denied), name)
			if slices.Contains(f.users[0].rules, "-"+name) != want || want && !strings.Contains(fmt.Sprint(f.warnings), "-"+name) {
				t.Errorf("%s: want %s denied: %v; got %q and %q", c.rules, name, want, f.users[0].rules, f.warnings)
			}
		}
	}
	f, err := readUsers("user ours on #pbkdf2$"+strings.Repeat("A", 22)+"$"+strings.Repeat("A", 43)+"\nuser a on >pw ~* +@all -scan", "-")
	if err != nil || !slices.Contains(f.users[1].rules, "-range") {
		t.Errorf("a user of Redis beside one of raftcask: %v, %v", f.users, err)
	}
	for _, c := range counterparts {
		for name := range strings.FieldsSeq(c.ours + " " + c.needs + " " + c.like + " " + likeSteering) {
			if !isRule("-" + name) {
				t.Errorf("no rule can name %s", name)
			}
		}
	}
}

func TestFilesOfRedisInAFolderAreKnownByTheirBytes(t *testing.T) {
	const snapshot, log = "REDIS0011\xfa", "*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"
	const users = "user app on >secret ~* +@all\n"
	long := strings.Repeat("# a comment\n", 30_000)
	for what, files := range map[string]map[string]string{
		"shards":     {"a.txt": "text", "backup-0001": snapshot},
		"compressed": {"days/monday": string(packed(snapshot, ".zst"))},
		"shown":      {"people": `1) "user default on nopass ~* +@all"`},
		"selector":   {"people": "user app (~a* +get) on >secret"},
		"log":        {"shop.1.incr": "", "shop.2.incr": log},
		"manifest":   {"shop": "file \"my shop.1.base.rdb\" seq 1 type b\n"},
		"users":      {"people": users},
		"settings":   {"settings": long + "requirepass secret\n"},
	} {
		c := newCluster(t)
		for _, verb := range []string{"import", "verify"} {
			code, _, stderr := c.output(t.Context(), verb, writeFiles(t, files))
			if code != cli.ExitFailed || c.Len() != 0 || !strings.Contains(stderr, "Redis") && !strings.Contains(stderr, "RDB") {
				t.Errorf("%s of %s: exit code %d, %q, %s", verb, what, code, c.keys(), stderr)
			}
		}
	}
	c, files := newCluster(t), map[string]string{
		"dump.rdb": "text", "nginx.conf": "user www www;\n", "the.rdb-format.pdf": "%PDF\x00",
		"notes":      "user guide\nuser logs on and off\nUser clicks on Reset\nrequirepass is a setting\n",
		"office.zip": "PK\x03\x04types.rdb",
	}
	if code, _, stderr := c.output(t.Context(), "import", writeFiles(t, files)); code != cli.ExitDone || c.Len() != len(files) {
		t.Errorf("other files: exit code %d, %q, %s", code, c.keys(), stderr)
	}
}

func TestUsersInUTF16ThatIsCutOffAreRefused(t *testing.T) {
	whole := inUTF16("\ufeffuser app on ~* +@all >secret", binary.LittleEndian)
	c, dir := newCluster(t), writeFiles(t, map[string]string{"users.acl": string(whole[:len(whole)-1])})
	code, _, stderr := c.output(t.Context(), "import", dir+"/users.acl")
	if code != cli.ExitFailed || !strings.Contains(stderr, "line 1 has half of a character") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

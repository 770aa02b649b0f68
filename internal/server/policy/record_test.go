package policy

import (
	"strings"
	"testing"
)

// play changes one setting in steps, and returns what a node without flags then has. "a=1s" starts
// node a with that flag, and "a=" without it. "set=1s" is CONFIG SET, "early=1s" stores one from
// before the level rose, "wipe=a" empties a directory, and "restore=" makes a new cluster of a
// backup.
func play(t *testing.T, name, steps string) Values {
	t.Helper()
	stored, cluster, memory := First(), "first", map[string]flags{}
	for step := range strings.FieldsSeq(steps) {
		r, err := parseRecord(stored)
		if err != nil {
			t.Fatal(err)
		}
		switch who, value, _ := strings.Cut(step, "="); who {
		case "set":
			r = r.with(edits{commands: flags{name: value}}, cluster)
		case "early":
			r = r.with(edits{early: flags{name: value}}, cluster)
		case "wipe":
			delete(memory, value)
		case "restore":
			cluster, memory = cluster+"'", map[string]flags{}
		default:
			now := flags{}
			if value != "" {
				now[name] = value
			}
			r, memory[who] = r.with(edits{now: now, last: memory[who]}, cluster), now
		}
		stored = r.text()
	}
	r, _ := parseRecord(stored)
	values, err := r.values(Defaults(1<<20), Defaults(1<<20))
	if err != nil {
		t.Fatal(err)
	}
	return values
}

func TestLastChangeWins(t *testing.T) {
	for _, c := range []struct{ about, steps, want string }{
		{"no change", "a= b=", "15s"},
		{"one flag holds for all", "a= b=1s c=", "1s"},
		{"CONFIG SET outlasts restarts", "a=1s b=1s set=2s a=1s b=1s", "2s"},
		{"an edit beats CONFIG SET", "a=1s set=2s a=3s", "3s"},
		{"a new flag with the default beats it too", "a= set=2s a=15s", "15s"},
		{"an unedited node undoes no edit", "a=1s b=1s a=3s b=1s", "3s"},
		{"a rolling restart undoes no CONFIG SET", "a=1s b=1s a=3s set=2s b=3s", "2s"},
		{"an edit can be taken back", "a=1s b=1s a=3s a=1s", "1s"},
		{"a removed flag gives the default", "a=1s b=1s a=", "15s"},
		{"and nodes that still have it do not bring it back", "a=1s b=1s a= b=1s wipe=b b=1s", "15s"},
		{"but adding it again does", "a=1s a= a=1s", "1s"},
		{"also after CONFIG SET", "a=1s set=2s a= a=1s", "1s"},
		{"removing an outdated flag changes nothing", "a=1s b=1s a=3s b=", "3s"},
		{"nor after CONFIG SET", "a=1s set=1s a=", "1s"},
		{"a node from an old template changes nothing", "a=1s a=3s set=2s b=1s", "2s"},
		{"its later edit counts", "a= set=2s b=1s b=3s", "3s"},
		{"a restore keeps CONFIG SET", "a=1s set=2s restore= a=1s b=", "2s"},
		{"also if one node had dropped its flag", "a=1s b=1s set=2s b= restore= a=1s", "2s"},
		{"a node that joins a restored cluster changes nothing", "a= set=2s restore= a= b=1s", "2s"},
		{"an early CONFIG SET beats a flag", "a=1s early=2s", "2s"},
		{"but not a later CONFIG SET", "a= set=3s early=2s", "3s"},
		{"a restore takes other flags", "a=1s set=2s restore= a=3s", "3s"},
	} {
		if got := play(t, "leader-wait", c.steps).LeaderWait.String(); got != c.want {
			t.Errorf("%s: %s gives %s, want %s", c.about, c.steps, got, c.want)
		}
	}
}

func TestRedisModeChangesOnlyWhenItIsNamed(t *testing.T) {
	for steps, want := range map[string]string{"a=": Sentinel, "a=cluster a=": Cluster, "a=cluster restore= a=": Cluster, "a=cluster a=single": Single} {
		if got := play(t, RedisMode, steps).RedisMode; got != want {
			t.Errorf("%s gives %s, want %s", steps, got, want)
		}
	}
}

// The text is that of release 0.13, with a setting and a value that only a later one could know.
func TestStoredRecordOpens(t *testing.T) {
	const text = `{"first_redis_mode":"sentinel","settings":{"later":{"value":"x"},"leader-wait":{"value":"forever","flag":"1s","by_command":true},` +
		`"script-time":{"flag":"1s","withdrawn":true},"voters":{"value":"101"}},"cluster":"c"}`
	r, err := parseRecord([]byte(text))
	if err != nil || string(r.text()) != text {
		t.Fatalf("%s, %v", r.text(), err)
	}
	own := Defaults(1 << 20)
	own.ScriptTime, own.Voters = 1, 3
	values, err := r.values(own, Defaults(1<<20))
	if got := values.Find("leader-wait").String() + " " + values.ScriptTime.String(); got != "forever 30s" || values.Voters != 3 || err == nil {
		t.Errorf("%s, %d voters, %v", got, values.Voters, err)
	}
}

// FuzzSetting checks that each value that a setting takes can be stored, and is read as the same.
func FuzzSetting(f *testing.F) {
	for _, text := range []string{"", "0", "3", "forever", "1.5d", "2MiB", "b:*, a\\x06", "a\xff", "Single", "9223372036854775807"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		values := Defaults(1 << 20)
		for _, s := range values.Settings() {
			before := s.String()
			if s.Set(text) != nil {
				if s.String() != before {
					t.Errorf("%s has refused %q, and is %s", s.Name, text, s)
				}
				continue
			}
			r, _ := parseRecord(record{}.with(edits{commands: flags{s.Name: s.String()}}, "c").text())
			if read, err := r.values(Defaults(1<<20), Defaults(1<<20)); err != nil || read.Find(s.Name).String() != s.String() {
				t.Errorf("%s %q is read as %s: %v", s.Name, text, read.Find(s.Name), err)
			}
		}
	})
}

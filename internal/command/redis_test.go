package command

import (
	"bytes"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

var record = flag.Bool("record", false, "write the table of the installed redis-server into "+redisTable)

// redisTable has a line for each command of Redis 7.0. Tabs separate name, arity, flags, fixed key
// positions, categories, and the keys with their flags that Redis finds in the result of sample.
const redisTable = "testdata/redis.golden"

// trialRows are commands of Redis that have the forms of keys and the groups which the table lacks.
var trialRows = []*Spec{}

// sample returns a command line whose arguments all differ. The first two can be counts of keys.
func sample(name string, arity int) string {
	switch name {
	case "bitfield":
		return "bitfield k SET u8 0 1"
	case "xread":
		return "xread COUNT 1 STREAMS a b 0 1"
	case "xreadgroup":
		return "xreadgroup GROUP streams c NOACK STREAMS a b 0 1"
	}
	words := strings.Split(name, "|")
	for i := len(words); i < max(arity, 2-arity); i++ {
		words = append(words, strconv.Itoa(cmp.Or(map[int]int{1: 2, 2: 1}[i], i)))
	}
	return strings.Join(words, " ")
}

func keysIn(s *Spec, line string) string {
	args := bytes.Fields([]byte(line))
	var keys []string
	for i, access := range s.KeysOf(args) {
		keys = append(keys, string(args[i])+" "+access.String())
	}
	return strings.Join(keys, ", ")
}

func inOrder(words []string) string { return strings.Join(slices.Sorted(slices.Values(words)), " ") }

func TestRowsAgreeWithRedis(t *testing.T) {
	if *record {
		recordRedis(t)
	}
	text, err := os.ReadFile(redisTable)
	if err != nil {
		t.Fatal(err)
	}
	redis := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		redis[fields[0]] = fields
	}
	for _, top := range slices.Concat(All(), trialRows) {
		for _, s := range append([]*Spec{top}, top.Subs...) {
			want := redis[s.Name]
			if want == nil {
				if s.Class.Data() && s.Difference == "" && s.Since < "7.4" {
					t.Errorf("%s: Redis 7.0 lacks it, and the row does not say how it differs", s.Name)
				}
				continue
			}
			got := []string{
				s.Name, strconv.Itoa(s.Arity), inOrder(s.Flags), fmt.Sprint(s.FirstKey, s.LastKey, s.Step),
				inOrder(s.Categories()), cmp.Or(keysIn(s, sample(s.Name, s.Arity)), "-"),
			}
			if !s.HasKeys() && (!s.Class.Data() || s.Group == "cluster") { // their flags are those of Redis 7.4, or say what holds here
				got[2] = want[2]
			}
			if s.Subs != nil && s.Arity < -1 || strings.Contains(s.Difference, "@") { // only the subcommands run, or the row names the category
				got[4] = want[4]
			}
			if s.Name == "command|getkeys" || s.Name == "command|getkeysandflags" { // Redis 7.0 demands one more argument
				got[1] = want[1]
			}
			if s.blocks != nil { // scripts may call them, as in later versions
				want[2] = strings.Replace(want[2], " noscript", "", 1)
			}
			if s.Name == "zrank" || s.Name == "zrevrank" { // WITHSCORE is newer
				got[1] = want[1]
			}
			if s.Name == "multi" { // Redis has no modes
				got[1] = want[1]
			}
			if s.Name == "xclaim" || s.Name == "xautoclaim" { // Redis does not say that they reveal entries
				want[5] = strings.Replace(want[5], "RW", "RW access", 1)
			}
			if s.Name == "pfcount" { // Redis writes the count into the value
				want[5] = strings.ReplaceAll(want[5], "RW", "RO")
			}
			if s.Name == "xreadgroup" { // Redis says that it only reads its keys
				want[5] = strings.ReplaceAll(want[5], "RO access", "RW access update")
			}
			if !slices.Equal(got, want) {
				t.Errorf("\n ours: %q\nRedis: %q", got, want)
			}
		}
	}
}

func recordRedis(t *testing.T) {
	url := "redis://" + rig.StartRedis(t)
	ask := func(line string) (reply []any, err error) {
		out, err := exec.Command("redis-cli", append([]string{"-u", url, "-2", "--json"}, strings.Fields(line)...)...).Output()
		if err == nil {
			err = json.Unmarshal(out, &reply)
		}
		return reply, err
	}
	commands, err := ask("COMMAND")
	if err != nil {
		t.Fatal(err)
	}
	words := func(v any) []string {
		return strings.Fields(strings.NewReplacer("[", "", "]", "").Replace(fmt.Sprint(v)))
	}
	var lines []string
	for i := 0; i < len(commands); i++ {
		c, _ := commands[i].([]any)
		subs, _ := c[9].([]any)
		commands = append(commands, subs...)
		arity, _ := c[1].(float64)
		found, _ := ask("COMMAND GETKEYSANDFLAGS " + sample(fmt.Sprint(c[0]), int(arity))) // an error means no keys
		var keys []string
		for _, key := range found {
			keys = append(keys, strings.Join(words(key), " "))
		}
		lines = append(lines, fmt.Sprintf("%s\t%v\t%s\t%v %v %v\t%s\t%s\n",
			c[0], arity, inOrder(words(c[2])), c[3], c[4], c[5], inOrder(words(c[6])), cmp.Or(strings.Join(keys, ", "), "-")))
	}
	slices.Sort(lines)
	if err := os.WriteFile(redisTable, []byte(strings.Join(lines, "")), 0o644); err != nil {
		t.Fatal(err)
	}
}

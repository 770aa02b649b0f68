package resp

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// aboutTheServer are commands that neither read nor write data. Where bars separate several words,
// the test picks one of them at random.
var aboutTheServer = strings.Split(strings.TrimSpace(`
OBJECT ENCODING|REFCOUNT|encoding number|text|long|none
MEMORY USAGE none|x SAMPLES|x 0|5|-1|x
CLIENT GETNAME|ID|INFO|UNPAUSE|NOTHING
CLIENT SETNAME me|ü|x
CLIENT NO-EVICT|REPLY ON|on|x
CLIENT PAUSE 0|-1|x ALL|WRITE|write|x
CLIENT KILL ID|TYPE|USER|ADDR|LADDR|SKIPME|x 0|-1|x|999999|replica|pubsub|yes|nobody|1.2.3.4:5 ID|TYPE|SKIPME|x 0|x|yes|999999|master
CLIENT KILL 1.2.3.4:5|x
CLIENT LIST TYPE|ID|x replica|master|x|0|999999
SLOWLOG GET|LEN|RESET|x 0|-1|-2|x
LATENCY HISTORY|LATEST|RESET|x command|x
CONFIG SET databases|nothing 1|x databases|nothing 1
CONFIG GET nothing|none
CONFIG RESETSTAT|x
COMMAND COUNT|x x
COMMAND GETKEYS|GETKEYSANDFLAGS get|set|eval|nothing|ping x|1 1|2 x|a
COMMAND LIST FILTERBY|x MODULE|x x
SELECT 0|1|x|-1|99999999999
PING x
ECHO x
TIME
HELLO 2|3|4|x AUTH|x nobody x
AUTH default|nobody x
`), "\n")

// tellsOfItself lists the commands whose replies describe the server. So Redis and raftcask answer
// them differently.
var tellsOfItself = strings.Fields("client|id client|info client|list command| command|count command|list hello| hello|2 hello|3 " +
	"slowlog|get slowlog|len time|")

// olderError reports whether an error comes only from old versions of Redis, such as Debian's 7.0.
// They want one more argument for GETKEYS, and check a password before they have read the rest of
// HELLO.
func olderError(args []string, want string) bool {
	return strings.HasPrefix(want, "-ERR wrong number of arguments for 'command|getkeys") && len(args) == 3 ||
		strings.HasPrefix(want, "-WRONGPASS") && args[0] == "HELLO"
}

// TestSameAdministrationAsRedis compares the replies to commands about connections, settings and
// the server. Their arguments are made up: some are wrong, missing or too many.
func TestSameAdministrationAsRedis(t *testing.T) {
	p := &pair{theirs: dialAddr(t, startRedis(t)), ours: dial(t, start(t, Config{}, newFake()))}
	seed, _ := comparison(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	p.both("MSET", "number", "-12", "text", "hello", "long", strings.Repeat("x", 45))
	for range 2000 {
		var args []string
		for words := range strings.FieldsSeq(aboutTheServer[rng.IntN(len(aboutTheServer))]) {
			choice := strings.Split(words, "|")
			args = append(args, choice[rng.IntN(len(choice))])
		}
		switch rng.IntN(8) {
		case 0:
			args = args[:1+rng.IntN(len(args))]
		case 1:
			args = append(args, "x")
		}
		want, got := p.both(args...)
		about := strings.ToLower(strings.Join(append(args[:len(args):len(args)], "")[:2], "|"))
		if got != want && !olderError(args, want) && (got[0] == '-' || want[0] == '-' || !slices.Contains(tellsOfItself, about)) {
			t.Errorf("%q\n ours: %.300q\nredis: %.300q", args, got, want)
		}
		if args[0] == "SELECT" {
			p.both("SELECT", "0")
		}
	}
}

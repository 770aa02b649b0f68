package modes

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

const (
	asOperator    = "AUTH default " + checklist.AdminPassword
	asApplication = "AUTH " + checklist.User + " " + checklist.Password

	// turns is the length of a conversation after its first mode.
	turns = 16
)

// modes change how a connection treats later commands. $key stands for a key of the conversation,
// and $id for the id of its connection.
var modes = []string{
	"HELLO 3", "SELECT 1", "SELECT 99", "MULTI", "MULTI ATOMIC", "MULTI PREVIEW", "WATCH $key",
	"MONITOR", "READONLY", "RAFTCASK READMODE STALE", asApplication,
	"CLIENT TRACKING ON", "CLIENT TRACKING ON NOLOOP", "CLIENT TRACKING ON OPTIN", "CLIENT TRACKING ON OPTOUT NOLOOP",
	"CLIENT TRACKING ON BCAST PREFIX queue: NOLOOP", "CLIENT TRACKING ON REDIRECT $id",
	"CLIENT REPLY OFF", "CLIENT REPLY SKIP", "CLIENT CAPA REDIRECT", "CLIENT CAPA INDEPENDENT",
	"SUBSCRIBE news __redis__:invalidate", "PSUBSCRIBE *$key", "SSUBSCRIBE news",
}

// others end a mode, or depend on one.
var others = []string{
	"HELLO 2", "SELECT 0", "EXEC", "DISCARD", "UNWATCH", "RESET", "READWRITE", "ASKING", asOperator,
	"CLIENT TRACKING OFF", "CLIENT CACHING YES", "CLIENT CACHING NO", "CLIENT TRACKINGINFO", "CLIENT GETREDIR",
	"CLIENT REPLY ON", "CLIENT NO-TOUCH ON", "CLIENT NO-EVICT ON", "CLIENT SETNAME ann", "CLIENT SETINFO LIB-NAME modes",
	"CLIENT GETNAME", "CLIENT ID", "CLIENT INFO", "CLIENT LIST", "CLIENT UNBLOCK $id", "CLIENT KILL ID $id SKIPME YES",
	"CLIENT PAUSE 1", "CLIENT PAUSE 1 WRITE", "CLIENT UNPAUSE",
	"UNSUBSCRIBE", "PUNSUBSCRIBE", "SUNSUBSCRIBE", "PUBLISH news hello", "SPUBLISH news hello", "PUBSUB NUMSUB news",
	"PING", "ECHO hello", "WAIT 1 5", "TIME", "RAFTCASK READ ANY TYPE $key",
}

// A new command about connections must join the conversations.
func TestConversationsHaveEveryCommandAboutConnections(t *testing.T) {
	sent := map[string]bool{"quit": true, "client|help": true} // QUIT ends each conversation
	for _, line := range slices.Concat(modes, others) {
		sent[grammar.Row(strings.Fields(line)).Name] = true
	}
	for _, top := range command.All() {
		specs := []*command.Spec{top}
		if top.Name == "client" {
			specs = top.Subs
		}
		for _, spec := range specs {
			isAboutConnection := spec.Class == command.Connection && spec.Subs == nil
			if isAboutConnection && !sent[spec.Name] {
				t.Errorf("add %s to modes or others", spec.Name)
			}
		}
	}
}

// conversation is what one client sends. Each pipeline ends with a PING that must be answered.
type conversation struct {
	pipelines [][][]string

	open   [][]string // the pipeline that is being made
	rng    *rand.Rand
	source *grammar.Source
	// These modes may be on. The node can have refused them.
	queuing, muted, monitoring bool
}

// newConversation begins in one mode, uses the commands of one group, and ends with RESET.
func newConversation(rng *rand.Rand, mode, group string) *conversation {
	c := &conversation{rng: rng, source: grammar.New(rng, grammar.Options{
		Prefix: fmt.Sprintf("queue:%d:", rng.IntN(4)), // few, so that clients meet; with redelivery
		Groups: []string{group}, Databases: []int{0, 1}, Size: 5, Dump: func(string) string { return "" },
	})}
	c.add(c.source.Refill()...)
	c.say(c.pick("HELLO 2", "HELLO 3"))
	c.say(mode)
	for range turns {
		c.addTurn()
	}
	c.say(c.pick("EXEC", "PING"))
	c.say("RESET")
	c.endPipeline()
	return c
}

func (c *conversation) addTurn() {
	switch c.rng.IntN(16) {
	case 0, 1:
		c.say(c.pick(modes...))
	case 2, 3, 4:
		c.say(c.pick(others...))
	case 5:
		c.add(grammar.Script(c.source.Next(), false))
	case 6:
		c.add(append([]string{"ONCE", fmt.Sprint(c.rng.Uint64()), "1"}, c.source.Next()...))
	case 7:
		c.say(c.pick("MULTI", "MULTI", "MULTI ATOMIC", "MULTI PREVIEW"))
		c.addTurn()
		c.addTurn()
		c.say("EXEC")
	case 8, 9:
		c.endPipeline()
	default:
		c.add(c.source.Next())
	}
}

func (c *conversation) say(line string) {
	if c.monitoring && line == asApplication { // a monitor without the right is disconnected
		return
	}
	c.add(strings.Fields(strings.ReplaceAll(line, "$key", c.source.Key())))
	switch line {
	case "MULTI", "MULTI ATOMIC", "MULTI PREVIEW":
		c.queuing = true
	case "EXEC", "DISCARD":
		c.queuing = false
	case "CLIENT REPLY OFF", "CLIENT REPLY SKIP":
		c.muted = true
	case "MONITOR":
		c.monitoring = true
	case "RESET":
		c.queuing, c.muted, c.monitoring = false, false, false
		c.say(asOperator)
	}
}

// endPipeline does nothing in a mode that has no answer to PING.
func (c *conversation) endPipeline() {
	if c.queuing || c.muted {
		return
	}
	c.add([]string{"PING", endOfPipeline})
	c.pipelines = append(c.pipelines, c.open)
	c.open = nil
}

func (c *conversation) add(commands ...[]string) { c.open = append(c.open, commands...) }

func (c *conversation) pick(lines ...string) string { return lines[c.rng.IntN(len(lines))] }

func (c *conversation) String() string {
	var text strings.Builder
	for _, args := range slices.Concat(c.pipelines...) {
		fmt.Fprintf(&text, "%.40q\n", args)
	}
	return text.String()
}

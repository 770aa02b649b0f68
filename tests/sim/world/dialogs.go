package world

// Package grammar makes up only commands on data whose replies do not depend on time. The program
// in this file plays written dialogs for the others, across nodes and amid faults. dialogs.txt
// has them, and explains their form.

import (
	_ "embed"
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

//go:embed dialogs.txt
var dialogs string

var (
	dialogLine = regexp.MustCompile(`^(\w):(.*) ([-~])> (.*)$`)
	dialogWord = regexp.MustCompile(`"[^"]*"|\S+`)
)

// sentinelClient names the connection of a dialog to a Sentinel port.
const sentinelClient = "sentinel"

// dialog ends at the first refusal or lost reply.
type dialog struct {
	*program
	began       time.Time
	connections map[string]*plain
	variables   []string // each name is followed by its value
}

func playDialogs(p *program) {
	texts := strings.Split(dialogs, "\n\n")[1:]
	n := rand.IntN(len(texts))
	p.repeat(300*time.Millisecond, func() {
		n++
		d := &dialog{program: p, began: time.Now(), connections: map[string]*plain{}, variables: []string{"$k", fmt.Sprintf("dialog%d_", n)}}
		for line := range strings.Lines(texts[n%len(texts)]) {
			if p.ending.Load() || !d.play(strings.TrimSpace(line)) {
				break
			}
		}
		for _, c := range d.connections {
			c.close()
		}
	})
}

// play reports whether the dialog can go on after a line.
func (d *dialog) play(line string) bool {
	if strings.HasPrefix(line, "#") {
		return true
	}
	if pause, found := strings.CutPrefix(line, "sleep "); found {
		time.Sleep(must(time.ParseDuration(pause)))
		return true
	}
	parts := dialogLine.FindStringSubmatch(line)
	fill := strings.NewReplacer(d.variables...)
	onlyIfCalm, want := parts[3] == "~", fill.Replace(parts[4])
	who := parts[1]
	if d.plan.checklist && strings.HasPrefix(parts[2], " SENTINEL ") {
		who = sentinelClient
	}
	if d.plan.checklist && strings.HasPrefix(parts[2], " CLUSTER ") {
		want = "!ERR *cluster support disabled*"
	}
	reply, err := d.speak(who, parts[2], fill)
	got := fmt.Sprint(reply)
	d.say("%s:%s: %.200q %v", parts[1], parts[2], got, err)
	if err != nil || refusal.CauseOf(got) != refusal.None {
		return false
	}
	if strings.HasPrefix(want, "$") {
		d.variables, want = append(d.variables, want, got), "*"
	}
	right := replyMatches(reply, want)
	was := d.conditionsSince(d.began)
	if d.objects(rightDialogs, !right, onlyIfCalm && was.Trouble || was.Leaving || d.timeWasInDoubt(d.began)) {
		d.object(rightDialogs, "%s: the reply at %s is %.300q", line, d.connections[who].addr, got)
	}
	return right
}

func (d *dialog) speak(who, text string, fill *strings.Replacer) (reply any, err error) {
	c := d.connections[who]
	if c == nil {
		m := d.anyMachine()
		c = &plain{net: d.net, addr: m.at(respPort)}
		if who == sentinelClient {
			c.addr = m.sentinelAddr()
		} else if who == strings.ToUpper(who) {
			c.net = d.net.asOperator()
		}
		d.connections[who] = c
	}
	var args []string
	for _, word := range dialogWord.FindAllString(text, -1) {
		args = append(args, fill.Replace(strings.ReplaceAll(strings.Trim(word, `"`), `\n`, "\n")))
	}
	if args != nil {
		return c.do(5*time.Second, args...)
	}
	if err := c.open(5 * time.Second); err != nil {
		return nil, err
	}
	return c.conn.Receive()
}

func replyMatches(reply any, pattern string) bool {
	_, failed := reply.(harness.RedisError)
	pattern, mustFail := strings.CutPrefix(pattern, "!")
	expression := regexp.MustCompile("(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*") + "$")
	return failed == mustFail && expression.MatchString(fmt.Sprint(reply))
}

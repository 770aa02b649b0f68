package dispatch

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval"
)

// runAll returns the first word of each reply to a batch.
func (c *tester) runAll(b *Batch) (words []string) {
	for b.Len() > 0 {
		for _, reply := range c.Run(b, c.mode) {
			words = append(words, strings.Fields(strings.TrimPrefix(reply.String(), "(error) "))[0])
		}
	}
	return words
}

func TestChangeOfTheUsersFailsOnlyCommandsThatTheyForbid(t *testing.T) {
	for change, want := range map[string]string{
		"u resetpass >new":     `[OK OK "1"]`,
		"u ~c":                 `[OK OK "1"]`,
		"u -incr":              `[OK OK "1"]`,
		"u resetkeys ~a":       `[OK NOPERM "1"]`,
		"u -set":               `[NOPERM NOPERM (nil)]`,
		"u off":                `[TRYAGAIN TRYAGAIN TRYAGAIN]`,
		"other on >pw ~* +get": `[OK OK "1"]`,
	} {
		b := newFake("")
		b.change("ACL SETUSER u on >pw ~a ~b +@all")
		c := connectFrom(t, newDispatcher(Config{}, b), Origin{Addr: somewhere, KeepsLogin: true})
		c.ask("AUTH u pw", "OK")
		var batch Batch
		for _, line := range []string{"SET a 1", "SET b 2", "GET a"} {
			c.Add(&batch, c.admit(line))
		}
		b.change("ACL SETUSER " + change)
		if got := fmt.Sprint(c.runAll(&batch)); got != want {
			t.Errorf("after %s: got %s, want %s", change, got, want)
		}
	}
}

// On the ports of HTTP and etcd, each request stands on its password.
func TestRequestThatWaitedDoesNotOutliveItsPassword(t *testing.T) {
	b := newFake("old")
	c := connect(t, newDispatcher(Config{}, b))
	c.ask("AUTH default old", "OK")
	var batch Batch
	c.Add(&batch, c.admit("SET k v"))
	b.change("ACL SETUSER default resetpass >new")
	if got := fmt.Sprint(c.runAll(&batch)); got != "[TRYAGAIN]" {
		t.Errorf("got %s", got)
	}
}

func TestTransactionsAndScriptsThatWaitedRunWithThePresentRights(t *testing.T) {
	const script = "EVAL redis.call('set','k',1) 0"
	for _, line := range []string{script, "MULTI " + script, "MULTI SET k 1"} {
		for change, want := range map[string]string{"-incr": `"1"`, "resetkeys ~other": "(nil)"} {
			b := newFake("")
			d := newDispatcher(Config{}, b)
			b.mem.Scripts = eval.New(eval.Limits{Time: time.Minute, Refuses: d.ScriptRefuses})
			b.change("ACL SETUSER u on >pw ~* &* +@all")
			c := connect(t, d)
			c.ask("AUTH u pw", "OK")
			var batch Batch
			if queued, ok := strings.CutPrefix(line, "MULTI "); ok {
				c.AddTransaction(&batch, command.TxPlain, nil, []Request{c.admit(queued)})
			} else {
				c.Add(&batch, c.admit(line))
			}
			b.change("ACL SETUSER u " + change)
			c.runAll(&batch)
			if got := connect(t, d).ask("GET k", ""); got != want {
				t.Errorf("%s after %s: the key is %s, want %s", line, change, got, want)
			}
		}
	}
}

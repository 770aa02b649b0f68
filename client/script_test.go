package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/internal/demo"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestDeepAnswerOfAScriptArrives: before this was fixed, a deeply nested answer ended the
// connection. Then the outcome of the script was unknown, and so were the outcomes of other
// callers' writes.
func TestDeepAnswerOfAScriptArrives(t *testing.T) {
	c := demoClient(t)
	const levels = 100 // the most that a script may return
	results, err := c.Transact(t.Context(), func(_ *Snapshot, b *Batch) error {
		b.Do("EVAL", "local t = 'x' for _ = 1, tonumber(ARGV[1]) do t = {t} end return t", 0, levels)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	value := results[0].Value
	for range levels {
		list, ok := value.([]any)
		if !ok || len(list) != 1 {
			t.Fatalf("got %v", results[0].Value)
		}
		value = list[0]
	}
	if value != "x" {
		t.Errorf("the innermost value is %v", value)
	}
}

// TestScriptThatIsNotKnownHasOneTimeout: before this was fixed, EVALSHA and EVAL had a time-out
// each, so the call could take twice as long.
func TestScriptThatIsNotKnownHasOneTimeout(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.answer(func(args []string) string {
			switch args[0] {
			case "EVALSHA":
				return late(time.Second, "-NOSCRIPT No matching script. Please use EVAL.\r\n")
			case "EVAL":
				return hang
			}
			return serve
		})
		c := newClient(t, []*fakeNode{f}, func(o *Options) { o.Timeout = 2500 * time.Millisecond })
		begin := time.Now()
		_, err := c.Eval(t.Context(), NewScript("return 1"), nil)
		if took := time.Since(begin); err == nil || took > 2600*time.Millisecond {
			t.Errorf("after %v: %v", took, err)
		}
	})
}

// TestErrorOfAScriptIsItsAnswer: some scripts return errors that look like refusals by the node.
// Before this was fixed, the SDK sent such scripts again, so they were applied twice. It also
// mistook one of these errors for an unknown outcome.
func TestErrorOfAScriptIsItsAnswer(t *testing.T) {
	c, err := New(Options{Addrs: []string{demo.Start()}, Timeout: 10 * time.Second, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, text := range []string{
		"TRYAGAIN\nlater on", "ERR\nnot applied: full" + outOfOrder, "ERR not answered: x", strings.Replace(farewell, " ", "\n", 1),
	} {
		_, err := c.Eval(t.Context(), NewScript("redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])"), []string{text}, text)
		if _, answered := errors.AsType[*ServerError](err); !answered {
			t.Errorf("%q: %v", text, err)
		}
		if n, err := c.Get(t.Context(), text); string(n) != "1" || err != nil {
			t.Errorf("%q: applied %s times, %v", text, n, err)
		}
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
)

func TestConnKeepsItsStateAndPassesOverADeadAddress(t *testing.T) {
	ctx := t.Context()
	c, err := Dial(ctx, Options{Addrs: append([]string{"127.0.0.1:1"}, DemoCluster()...)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var got []any
	for _, args := range [][]string{{"MULTI"}, {"SET", "k", "v"}, {"GET", "k"}, {"EXEC"}} {
		reply, err := c.Do(ctx, args[0], args[1:]...)
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, reply)
	}
	if text := fmt.Sprintf("%s", got); text != "[OK QUEUED QUEUED [OK v]]" {
		t.Errorf("a transaction answers %s", text)
	}
	_, err = c.Do(ctx, "INCR", "k")
	if refused, ok := errors.AsType[*ServerError](err); !ok || refused.Code() != "ERR" || refused.Command != "INCR" {
		t.Errorf("INCR of a word: %v", err)
	}

	ended, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := c.Receive(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("Receive after the end of its context: %v", err)
	}
	if reply, err := c.Do(ctx, "PING"); err == nil {
		t.Errorf("a connection that may owe a reply has answered %v", reply)
	}
}

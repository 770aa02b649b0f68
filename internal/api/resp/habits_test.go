package resp

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// TestHabitsOfRedisThatLibrariesRelyOn compares bytes, because some of these replies are no valid
// RESP.
func TestHabitsOfRedisThatLibrariesRelyOn(t *testing.T) {
	backend := newFake()
	theirs, ours := startRedis(t), start(t, Config{}, backend).Addr().String()
	ranking := "ZADD ranking"
	for i := range 128 {
		ranking += fmt.Sprintf(" %d player-%d", i/2, i*37%131)
	}
	for _, lines := range []string{
		ranking + ";ZSCAN ranking 0 COUNT 10;ZSCAN ranking 0 MATCH *1",
		"MODULE LIST;MODULE LIST x",
		"MULTI;SET a 1;CLIENT REPLY OFF;EXEC",
		"MULTI;CLIENT REPLY OFF;INCR a;CLIENT REPLY ON;GET a;EXEC;ECHO c",
		"MULTI;ECHO a;CLIENT REPLY SKIP;ECHO b;EXEC;ECHO c;ECHO d",
		"MULTI;CLIENT REPLY SKIP;CLIENT REPLY ON;CLIENT REPLY x;EXEC;ECHO c;ECHO d",
		"CLIENT REPLY OFF;MULTI;ECHO a;CLIENT REPLY ON;ECHO b;EXEC;ECHO c",
		"MULTI;CLIENT REPLY OFF;DISCARD;ECHO a",
	} {
		if got, want := rawReplies(t, ours, lines), rawReplies(t, theirs, lines); got != want {
			t.Errorf("%.100s\n ours: %q\nredis: %q", lines, got, want)
		}
	}
}

func rawReplies(t *testing.T, addr, lines string) string {
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute)) // fails only if the read does
	fmt.Fprint(conn, strings.ReplaceAll(lines+";CLIENT REPLY ON;ECHO ~;", ";", "\r\n"))
	replies, err := bufio.NewReader(conn).ReadString('~')
	if err != nil {
		t.Fatalf("after %q: %v", replies, err)
	}
	return replies
}

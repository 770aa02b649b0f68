package rig

import (
	"bufio"
	"strings"
	"testing"
)

func TestReplyIsReadWholeAndNoFurther(t *testing.T) {
	for _, raw := range []string{
		"+OK\r\n", "-ERR no\r\n", ":-1\r\n", "_\r\n", "$-1\r\n", "*-1\r\n", "*0\r\n", "$0\r\n\r\n", "$4\r\na\r\nb\r\n",
		"=5\r\ntxt:a\r\n", "%1\r\n+k\r\n~2\r\n,1.5\r\n#t\r\n", ">2\r\n$1\r\na\r\n*1\r\n_\r\n",
	} {
		in := bufio.NewReader(strings.NewReader(raw + "+next\r\n"))
		if got, err := ReadReply(in); err != nil || got.Raw() != raw {
			t.Errorf("%q: got %q, %v", raw, got.Raw(), err)
		}
		if next, err := ReadReply(in); err != nil || next.Text != "next" {
			t.Errorf("after %q: got %q, %v", raw, next.Raw(), err)
		}
	}
}

func TestBrokenReplyIsAnError(t *testing.T) {
	for _, raw := range []string{"", "+OK", "+OK\n", "\r\n", "$x\r\n", "$-2\r\n", "$3\r\nab", "$1\r\nab\r\n", "*2\r\n:1\r\n"} {
		if got, err := ReadReply(bufio.NewReader(strings.NewReader(raw))); err == nil {
			t.Errorf("%q is read as %q", raw, got.Raw())
		}
	}
}

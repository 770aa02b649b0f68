package main

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
)

func TestErrorInAnyReplyFailsThePipeline(t *testing.T) {
	for replies, want := range map[string]string{
		"+OK\r\n:1\r\n":                    "",
		"-ERR first\r\n:1\r\n":             "MULTI: ERR first",
		"+OK\r\n*2\r\n:1\r\n-ERR part\r\n": "EXEC: ERR part",
	} {
		socket, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }() // it ends with the socket
		c := &conn{socket: socket, in: bufio.NewReader(strings.NewReader(replies))}
		got := ""
		if _, err := c.send([]string{"MULTI"}, []string{"EXEC"}); err != nil {
			got = err.Error()
		}
		socket.Close()
		if got != want {
			t.Errorf("the replies %q give the error %q, want %q", replies, got, want)
		}
	}
}

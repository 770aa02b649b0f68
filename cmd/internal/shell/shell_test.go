package shell

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
)

func TestRepliesCannotControlTheTerminal(t *testing.T) {
	for _, c := range []struct {
		reply any
		want  string
	}{
		{[]any{[]byte("a"), []any{int64(1), nil}, []any{}}, "1) a\n2) 1) 1\n   2) (nil)\n3) (empty)\n"},
		{map[any]any{"b\x1b": 1798300000000.0, "a": []any{[]byte(""), []byte("(nil)")}}, "a: 1) \"\"\n   2) \"(nil)\"\n\"b\\x1b\": 1798300000000\n"},
		{[]byte("# Server\r\nport:1\r\n"), "# Server\nport:1\n"},
		{indented([]byte(`{"a":[1]}`)), "{\n  \"a\": [\n    1\n  ]\n}\n"},
		{[]byte("one\n\x1b[2Jtwo"), "\"one\\n\\x1b[2Jtwo\"\n"},
		{[]any{errors.New("ERR \x1b[2J"), "\a"}, "1) (error) ERR \ufffd[2J\n2) \ufffd\n"},
	} {
		var out strings.Builder
		if err := (printer{to: &out, terminal: true}).print(c.reply); err != nil || out.String() != c.want {
			t.Errorf("%q is shown as %q, %v; want %q", c.reply, &out, err, c.want)
		}
	}
}

func TestCompletionAndHelpComeFromTheTable(t *testing.T) {
	for line, want := range map[string]string{
		"xrea": "[xread xreadgroup]", "help XAU": "[XAUTOCLAIM]", "ACL SETU": "[SETUSER]", "SET é v KEE": "[KEEPTTL]", "nothing k": "[]",
		"GET us": "[user]", "MSET a 1 us": "[user]", "MSET a us": "[]", "XINFO GROUPS us": "[user]",
	} {
		if _, got, _ := completeLine(line, len([]rune(line)), func(begun string) []string { return []string{begun + "er"} }); fmt.Sprint(got) != want {
			t.Errorf("%q is completed to %s, want %s", line, got, want)
		}
	}
	for words, want := range map[string]string{"": "@stream", "@list": "LPUSH", "llen": "LLEN key\n", "lease": "LEASE GRANT", "lease grant": "milliseconds"} {
		if got := help(strings.Fields(words)); !strings.Contains(got, want) {
			t.Errorf("help %s lacks %q:\n%s", words, want, got)
		}
	}
}

func TestPasswordsStayOutOfTheHistory(t *testing.T) {
	for line, want := range map[string]bool{
		"auth secret": true, "HELLO 3 AUTH u secret": true, "ACL SETUSER u >secret": true, "config set requirepass secret": true,
		"auht secret": true, "RAFTCASK ROTATE secret": true, "GET k": false, "ACL LIST": false, "XINFO GROUPS s": false,
	} {
		if got := mayHoldPassword(strings.Fields(line)); got != want {
			t.Errorf("%q: %v", line, got)
		}
	}
}

// hangUpAt starts a server that answers OK, and hangs up at a command. It reports all commands.
func hangUpAt(t *testing.T, last string) (s *session, commands chan string) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	commands = make(chan string, 100)
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				if !strings.HasPrefix(lines.Text(), "*") || !lines.Scan() || !lines.Scan() {
					continue
				}
				if name := lines.Text(); name != "HELLO" && name != "CLIENT" && name != "PING" {
					commands <- name
				}
				if lines.Text() == last {
					break
				}
				_, _ = io.WriteString(conn, "+OK\r\n")
			}
			_ = conn.Close()
		}
	}()
	options := client.Options{Addrs: []string{port.Addr().String()}, Timeout: time.Minute, DialTimeout: time.Minute}
	return &session{options: options, replyTimeout: time.Minute, out: printer{to: io.Discard}}, commands
}

func TestLostConnectionRepeatsNoWriteAndSplitsNoTransaction(t *testing.T) {
	s, commands := hangUpAt(t, "INCR")
	defer s.disconnect()
	var failed []string
	for _, line := range []string{"SELECT 2", "INCR n", "MULTI", "INCR n", "DEL k", "EXEC", "GET k"} {
		if err := s.do(t.Context(), strings.Fields(line)); err != nil {
			failed = append(failed, line)
		}
	}
	var sent []string
	for len(commands) > 0 {
		sent = append(sent, <-commands)
	}
	if got, want := fmt.Sprint(sent, failed), "[SELECT INCR SELECT MULTI INCR SELECT GET] [INCR n INCR n DEL k EXEC]"; got != want {
		t.Errorf("sent and failed: %s, want %s", got, want)
	}
}

// answering starts a server that has a fixed answer to each command, and OK for all others.
func answering(t *testing.T, answers map[string]string) (*session, *strings.Builder) {
	port, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = port.Close() })
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				if strings.HasPrefix(lines.Text(), "*") && lines.Scan() && lines.Scan() {
					_, _ = io.WriteString(conn, cmp.Or(answers[lines.Text()], "+OK\r\n"))
				}
			}
			_ = conn.Close()
		}
	}()
	out := new(strings.Builder)
	options := client.Options{Addrs: []string{port.Addr().String()}, Timeout: time.Minute, DialTimeout: time.Minute}
	s := &session{options: options, replyTimeout: time.Minute, out: printer{to: out}}
	t.Cleanup(s.disconnect)
	return s, out
}

func TestPushesDoNotPassForReplies(t *testing.T) {
	const invalidation = ">2\r\n+invalidate\r\n*1\r\n+k\r\n"
	s, out := answering(t, map[string]string{
		"SET":         invalidation + "+OK\r\n",
		"UNSUBSCRIBE": invalidation + ">3\r\n+unsubscribe\r\n+a\r\n:0\r\n>3\r\n+unsubscribe\r\n+b\r\n:0\r\n",
		"GET":         "+v\r\n",
	})
	for line, want := range map[string]string{"SET k v": "invalidate k OK", "UNSUBSCRIBE a b": "invalidate k unsubscribe a 0 unsubscribe b 0", "GET k": "v"} {
		out.Reset()
		err := s.do(t.Context(), strings.Fields(line))
		if got := strings.Join(strings.Fields(out.String()), " "); err != nil || got != want {
			t.Errorf("%s prints %q, %v; want %q", line, got, err, want)
		}
	}
}

func TestFailedTransactionEndsTheInput(t *testing.T) {
	for _, c := range []struct{ queued, exec, want string }{
		{"INCR n", "*2\r\n:1\r\n-WRONGTYPE no\r\n", "line 3: command 2 of the transaction has failed"},
		{"INCR n", "_\r\n", "line 3: a watched key has changed"},
		{"SUBSCRIBE a b", "", "line 2: SUBSCRIBE must stand outside MULTI"},
		{"GET k", "*1\r\n_\r\n", "<nil>"},
	} {
		s, _ := answering(t, map[string]string{"EXEC": c.exec})
		if err := runLines(t.Context(), s, strings.NewReader("MULTI\n"+c.queued+"\nEXEC\nDEL k\n")); !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s, and EXEC answers %q: %v, want %s", c.queued, c.exec, err, c.want)
		}
	}
}

func TestCommentHidesNoCommands(t *testing.T) {
	s, _ := answering(t, nil)
	if err := runLines(t.Context(), s, strings.NewReader("# saved with old line ends\rSET k v\r")); !strings.HasPrefix(fmt.Sprint(err), "line 1: ") {
		t.Errorf("got %v, want an error", err)
	}
}

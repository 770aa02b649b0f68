package resp

import (
	"context"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

func TestSubscriberHearsOfTheNextLeader(t *testing.T) {
	const channel = "$14\r\n+switch-master\r\n"
	message := bulk("mymaster 10.0.0.1 7379 10.0.0.2 7379")
	publish := func(srv *Server) {
		srv.Announce("+sdown", "nobody listens to this")
		srv.Announce("+switch-master", "mymaster 10.0.0.1 7379 10.0.0.2 7379")
	}
	srv := start(t, Config{}, newFake())

	c := dial(t, srv)
	c.send("SUBSCRIBE +switch-master\r\n")
	c.expect("*3\r\n$9\r\nsubscribe\r\n" + channel + ":1\r\n")
	publish(srv)
	c.expect("*3\r\n$7\r\nmessage\r\n" + channel + message)
	c.send("PING\r\nGET k\r\nSUBSCRIBE news\r\n")
	c.expect("*2\r\n$4\r\npong\r\n$0\r\n\r\n")
	c.expect("-ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context\r\n")
	c.expect("-ERR this server has no log of changes\r\n")
	c.send("UNSUBSCRIBE\r\nUNSUBSCRIBE\r\nGET k\r\n")
	c.expect("*3\r\n$11\r\nunsubscribe\r\n" + channel + ":0\r\n*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n$-1\r\n")
	publish(srv)
	c.send("PING\r\n")
	c.expect("+PONG\r\n")

	c = dial(t, srv)
	c.send("HELLO 3\r\n")
	c.next()
	c.send("PSUBSCRIBE *\r\n")
	c.expect(">3\r\n$10\r\npsubscribe\r\n$1\r\n*\r\n:1\r\n")
	srv.Announce("+switch-master", "mymaster 10.0.0.1 7379 10.0.0.2 7379")
	c.expect(">4\r\n$8\r\npmessage\r\n$1\r\n*\r\n" + channel + message)
	c.send("GET k\r\n") // a push message cannot be mistaken for the reply to GET
	c.expect("_\r\n")
}

// TestResetDropsAMessageAndNothingElse: before this was fixed, RESET dropped a waiting message, but
// not the read deadline that came with it. So every later read failed immediately: the connection
// answered nothing any more, and kept a processor busy.
func TestResetDropsAMessageAndNothingElse(t *testing.T) {
	backend := newFake()
	srv := start(t, Config{}, backend)
	backend.before = func(context.Context, []command.Call) { srv.Announce("+switch-master", "dropped") }
	c := dial(t, srv)
	c.send("HELLO 3\r\n")
	c.next()
	c.send("SUBSCRIBE +switch-master\r\n")
	c.expect(">3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n")
	c.send("GET k\r\nRESET\r\n")
	c.expect("_\r\n+RESET\r\n")
	c.ask("PING", "+PONG\r\n")
}

// TestRefusedSubscriberHearsAtOnce: a command was refused, and only half of the next command had
// arrived. Before this was fixed, the subscriber got a published message only when the other half
// arrived, or when another message was published.
func TestRefusedSubscriberHearsAtOnce(t *testing.T) {
	backend := newFake()
	srv := startHolding(t, Config{}, backend, 100*time.Millisecond)
	c := dial(t, srv)
	c.ask("CLIENT PAUSE 60000 WRITE", "+OK\r\n")
	c.send("HELLO 3\r\n")
	c.next()
	c.send("SUBSCRIBE +switch-master\r\n")
	c.expect(">3\r\n$9\r\nsubscribe\r\n$14\r\n+switch-master\r\n:1\r\n")
	c.send(encode("SET", "k", "v") + "*1\r\n$4\r\nPI")
	eventually(t, "the write waits", func() bool { return srv.list()[0].lastSpec.Load().Name == "set" })
	srv.Announce("+switch-master", "next")
	if got := c.next(); got[0] != '-' {
		t.Errorf("got %q", got)
	}
	c.expect(">3\r\n$7\r\nmessage\r\n$14\r\n+switch-master\r\n$4\r\nnext\r\n")
	c.send("NG\r\n")
	c.expect("+PONG\r\n")
}

// follower is a backend that knows a leader elsewhere.
type follower struct{ *fakeBackend }

func (follower) LeaderElsewhere(context.Context) (string, bool) { return "10.0.0.2:7379", true }

func TestClientsThatAskForItAreSentToTheLeader(t *testing.T) {
	c := dial(t, start(t, Config{}, follower{newFake()}))
	c.send("SET k v\r\nCLIENT CAPA redirect\r\nSET k w\r\nGET k\r\n")
	c.expect("+OK\r\n+OK\r\n-REDIRECT 10.0.0.2:7379\r\n-REDIRECT 10.0.0.2:7379\r\n")
	c.send("READONLY\r\nGET k\r\n")
	c.expect("+OK\r\n$1\r\nv\r\n")
	c.send("SET k w\r\n")
	c.expect("-REDIRECT 10.0.0.2:7379\r\n")
	c.send("READWRITE\r\nGET k\r\n")
	c.expect("+OK\r\n-REDIRECT 10.0.0.2:7379\r\n")
}

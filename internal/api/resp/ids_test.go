package resp

import (
	"strings"
	"testing"
)

func (c *client) id() string {
	c.send(encode("CLIENT", "ID"))
	return strings.Trim(c.next(), ":\r\n")
}

func TestIDOfAnotherServerNamesNobody(t *testing.T) {
	var foreign string
	t.Run("earlier server", func(t *testing.T) { foreign = dial(t, start(t, Config{}, newFake())).id() })
	srv := start(t, Config{}, newFake())
	bystander := dial(t, srv)
	own := bystander.id()
	c := dial(t, srv)
	c.ask("CLIENT TRACKING ON REDIRECT "+foreign, "-ERR The client ID you want redirect to does not exist\r\n")
	c.ask("CLIENT KILL ID "+foreign, ":0\r\n")
	c.ask("CLIENT LIST ID "+foreign, "$0\r\n\r\n")
	bystander.ask("PING", "+PONG\r\n")
	c.ask("CLIENT KILL ID "+own, ":1\r\n")
}

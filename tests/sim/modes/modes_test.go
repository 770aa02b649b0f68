package modes

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/grammar"
)

const (
	clients       = 12
	endOfPipeline = "end-of-pipeline"
)

// ownFault matches the errors for which no client is to blame.
var ownFault = regexp.MustCompile(`^-.*(internal|IOERR|BUG|runtime error|panic)`)

// probes have the replies of a new connection. Each would show a mode that RESET has left on.
var probes = []struct{ line, reply string }{
	{"PING", "+PONG\r\n"},
	{"GET home", "$1\r\n0\r\n"},
	{"CLIENT GETNAME", "$-1\r\n"},
	{"CLIENT GETREDIR", ":-1\r\n"},
	{"MULTI", "+OK\r\n"},
	{"DEL nothing", "+QUEUED\r\n"},
	{"EXEC", "*1\r\n:0\r\n"},
	{"QUIT", "+OK\r\n"},
}

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// Each mode meets each group of commands, amid further modes. The node must keep the connection,
// speak RESP, answer PING, report no fault of its own, and forget all modes at RESET.
func TestNoMixOfModesBreaksAConnectionOrItsNode(t *testing.T) {
	rng := harness.NewRand(t)
	cluster := harness.StartChecklistCluster(t, 3)
	for _, line := range []string{"SET home 0", "CONFIG SET notify-keyspace-events KEA"} {
		if reply := cluster.Nodes[0].Ask(strings.Fields(line)...); reply != harness.OK {
			t.Fatalf("%s: %v", line, reply)
		}
	}
	dial := cluster.Checklist.Operator().Wrap(new(net.Dialer).DialContext)
	running, ctx := errgroup.WithContext(t.Context())
	running.SetLimit(clients)
	for _, group := range grammar.Groups() {
		for _, mode := range modes {
			c := newConversation(rng, mode, group)
			node := cluster.Nodes[rng.IntN(len(cluster.Nodes))]
			running.Go(func() error {
				if err := play(ctx, dial, node.Resp, c); err != nil {
					return fmt.Errorf("%s: %w, in this conversation:\n%v", node.ID, err, c)
				}
				return nil
			})
		}
	}
	if err := running.Wait(); err != nil {
		t.Error(err)
	}
	for _, node := range cluster.Nodes {
		if _, rest, found := strings.Cut(node.Log(), "panic"); found { // also one that it has survived
			t.Errorf("%s: panic%.2000s", node.ID, rest)
		}
	}
}

type connection struct {
	net.Conn
	in *bufio.Reader
	id string
}

func play(ctx context.Context, dial harness.Dial, addr string, c *conversation) error {
	socket, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer socket.Close()
	conn := &connection{Conn: socket, in: bufio.NewReader(socket)}
	id, err := conn.ask("CLIENT ID")
	if err != nil {
		return err
	}
	conn.id = id.Text
	for i, pipeline := range c.pipelines {
		if err := conn.exchange(pipeline); err != nil {
			return fmt.Errorf("pipeline %d: %w", i+1, err)
		}
	}
	return conn.checkLikeNew()
}

// exchange reads arrays element by element, because CLIENT REPLY can leave that of EXEC incomplete.
func (c *connection) exchange(pipeline [][]string) error {
	if err := c.send(pipeline...); err != nil {
		return err
	}
	for {
		reply, _, err := rig.ReadHead(c.in)
		switch {
		case err != nil:
			return err
		case !strings.ContainsRune("+-:$*_,#(=%~>", rune(reply.Kind())), ownFault.MatchString(reply.Line):
			return fmt.Errorf("the node says %q", reply.Line)
		case reply.Text == endOfPipeline:
			return nil
		}
	}
}

func (c *connection) checkLikeNew() error {
	for _, probe := range probes {
		reply, err := c.ask(probe.line)
		if err != nil {
			return fmt.Errorf("%s after RESET: %w", probe.line, err)
		}
		if reply.Raw() != probe.reply {
			return fmt.Errorf("%s after RESET: got %q, want %q", probe.line, reply.Raw(), probe.reply)
		}
	}
	rest, err := io.ReadAll(c.in)
	if len(rest) > 0 {
		return fmt.Errorf("%q follows the reply to QUIT", rest)
	}
	return err
}

func (c *connection) ask(line string) (rig.Reply, error) {
	if err := c.send(strings.Fields(line)); err != nil {
		return rig.Reply{}, err
	}
	return rig.ReadReply(c.in)
}

func (c *connection) send(commands ...[]string) error {
	var request []byte
	for _, args := range commands {
		var filled []string
		for _, arg := range args {
			filled = append(filled, strings.ReplaceAll(arg, "$id", c.id))
		}
		request = append(request, harness.Encode(filled...)...)
	}
	if err := c.SetDeadline(time.Now().Add(harness.ReplyTimeout)); err != nil {
		return err
	}
	_, err := c.Write(request)
	return err
}

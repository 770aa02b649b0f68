package gossip

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

// A seed without a port is asked as a name is: also if it is this node, which then answers itself.
func TestWrongSecretIsNamedAlthoughTheNodeAnswersItself(t *testing.T) {
	right, wrong := [][]byte{testKey}, [][]byte{bytes.Repeat([]byte{1}, len(testKey))}
	for name, c := range map[string]struct {
		seed, node Options
		want       Cause
	}{
		"the same secret":      {Options{Keys: right}, Options{Keys: right}, 0},
		"another secret":       {Options{Keys: right}, Options{Keys: wrong}, OtherSecret},
		"the seed has none":    {Options{}, Options{Keys: right}, SeedLacksSecret},
		"the node has none":    {Options{Keys: right}, Options{}, NodeLacksSecret},
		"the seed is insecure": {Options{Keys: right, AlsoPlain: true}, Options{Keys: right}, SeedLacksSecret},
		"the node is insecure": {Options{Keys: right}, Options{Keys: right, AlsoPlain: true}, NodeIsInsecure},
	} {
		t.Run(name, func(t *testing.T) {
			var log bytes.Buffer
			inVirtualTime(t, func(t *testing.T) {
				net := simnet.New(1)
				start := func(i byte, cfg Options, log *slog.Logger, seeds ...string) *Gossip {
					id := "at-" + host(i).String()
					g := New(log, NewBook(id))
					cfg.Bind, cfg.Logger, cfg.Network = gossipAddr(i), clustertest.Quiet(), net.Start(host(i))
					if err := g.Start(&cfg, Member{ID: id}, seeds); err != nil {
						t.Fatal(err)
					}
					return g
				}
				defer start(1, c.seed, clustertest.Quiet()).Close()
				g := start(2, c.node, slog.New(slog.NewTextHandler(&log, nil)), host(2).String(), host(1).String())
				defer g.Close()
				time.Sleep(time.Minute)
				if got := g.Failure(); got.Cause != c.want {
					t.Errorf("got %+v, want cause %d", got, c.want)
				}
			})
			if got := strings.Count(log.String(), "level=WARN"); got != min(int(c.want), 1) {
				t.Errorf("%d warnings:\n%s", got, &log)
			}
		})
	}
}

func TestAddressThatAnswersHidesNoRefusalOfTheSameName(t *testing.T) {
	silence, refusal := errors.New("dial: connection refused"), errors.New("no installed keys could decrypt the message")
	if f, failed := failureOf("nodes:1", []error{nil, silence, refusal}); !failed || f.Cause != OtherSecret {
		t.Errorf("with a refusal: %+v", f)
	}
	if f, failed := failureOf("nodes:1", []error{nil, silence}); failed {
		t.Errorf("with a silent address: %+v", f)
	}
}

func TestAnswerOfASeedStaysText(t *testing.T) {
	got := detailOf(errors.New("remote error: \x1b[2J\n" + strings.Repeat("x", 1000)))
	if !strings.HasPrefix(got, "?[2J?x") || len(got) > maxDetailBytes {
		t.Errorf("got %q", got)
	}
}

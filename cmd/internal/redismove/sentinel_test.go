package redismove

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestSentinelsHaveTheirOwnLoginAndScheme(t *testing.T) {
	for _, c := range []struct{ url, sentinels, want string }{
		{"redis://r", "a,b:1", "[a:26379 b:1]   false false"},
		{"rediss://r", "watcher@a", "[a:26379] watcher  true true"},
		{"rediss://r", "redis://watcher:p%2Cw@a, b", "[a:26379 b:26379] watcher p,w true false"},
		{"redis://r", "rediss://:pw@[::1]:1/", "[[::1]:1]  pw false true"},
		{"redis://r", "redis://a,rediss://b", "the same scheme and login"},
		{"redis://r", "http://u:hidden@a", "must be host:port"},
	} {
		var f Flags
		_ = f.addSentinels(c.sentinels) // it refuses nothing
		s, err := f.parse(c.url)
		got := fmt.Sprint(err)
		if err == nil {
			a := s.sentinels
			got = fmt.Sprintln(a.addrs, a.user, a.password.latest(), s.options.TLSConfig != nil, a.tls != nil)
		}
		if !strings.Contains(got, c.want) || strings.Contains(got, "hidden") {
			t.Errorf("%s with %s: %s, want %s", c.url, c.sentinels, got, c.want)
		}
	}
}

func TestSentinelThatWasSilentDoesNotHoldUpTheCutOver(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		s, g := new(source), new(sentinels)
		s.options.Dialer = func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe() // nobody answers
			return conn, nil
		}
		g.learn("silent:1")
		for _, wasSilent := range []bool{false, true} {
			began := time.Now()
			if _, err := g.ask(t.Context(), s, true); err == nil || (time.Since(began) <= briefTimeout) != wasSilent {
				t.Errorf("silent before: %v; %v after %v", wasSilent, err, time.Since(began))
			}
		}
	})
}

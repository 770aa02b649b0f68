package testbed

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
)

func TestSecuredRedisNeedsTLSAndALoginAndRestrictsItsUser(t *testing.T) {
	ctx := t.Context()
	c, err := Start(ctx, Options{
		System: Redis, Bin: "redis-server", Dir: t.TempDir(), Port: rig.FreePort(t), Single: true,
		Secured: true, Prefixes: []string{"app:"},
	})
	if err != nil {
		t.Fatalf("%v (make deps installs Redis)", err)
	}
	defer c.Close()
	app := c.Leader.Endpoint()
	if _, err := app.Do(ctx, "SET", "app:key", "value"); err != nil {
		t.Fatal(err)
	}
	for name, refused := range map[string]struct {
		from          Endpoint
		command, want string
	}{
		"another key":         {app, "GET other", "NOPERM"},
		"a dangerous command": {app, "FLUSHALL", "NOPERM"},
		"no login":            {Endpoint{Addr: app.Addr, TLS: app.TLS}, "GET app:key", "NOAUTH"},
		"no TLS":              {Endpoint{Addr: app.Addr, User: app.User, Password: app.Password}, "GET app:key", ""},
	} {
		_, err := refused.from.Do(ctx, strings.Fields(refused.command)...)
		if err == nil || !strings.Contains(err.Error(), refused.want) {
			t.Errorf("%s: got %v, want an error with %q", name, err, refused.want)
		}
	}
}

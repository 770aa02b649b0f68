package transport

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestConnectionIsNotUsedBeforeTheNodesHaveMet(t *testing.T) {
	setBack := errors.New("it was set back")
	server, caller := serving(t, KindConfirm, echo, func(cfg *PeerConfig) {
		cfg.Meet = func(context.Context, string) error { return setBack }
	})
	server.Handle(KindControl, echo)
	defer server.StreamLayer(0).Close()
	addr := "n1@" + server.Addr().String()
	if _, err := caller.Call(short(t), addr, KindConfirm, 0, nil); !errors.Is(err, setBack) || !errors.Is(err, ErrNotSent) {
		t.Errorf("a connection for confirmations was used: %v", err)
	}
	if _, err := caller.StreamLayer(0).Dial(raft.ServerAddress(addr), time.Minute); !errors.Is(err, setBack) {
		t.Errorf("a connection for raft was used: %v", err)
	}
	if _, err := caller.Call(short(t), addr, KindControl, 0, nil); err != nil {
		t.Errorf("the nodes cannot meet: %v", err)
	}
}

package gossip

import (
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
)

// TestSeedIsResolvedAsOtherProgramsDo: the error is that of Go's resolver, which reads /etc/hosts
// first. memberlist would return its own, as text.
func TestSeedIsResolvedAsOtherProgramsDo(t *testing.T) {
	a, b := startGossip(t, "a", "127.0.0.1:0"), startGossip(t, "b", "127.0.0.1:0")
	if errs := b.joinAt(t.Context(), strings.Replace(a.Addr(), "127.0.0.1", "localhost", 1)); !slices.Contains(errs, nil) || b.book.Get("a").GossipAddr != a.Addr() {
		t.Errorf("join by name: %v, %+v", errs, b.book.Get("a"))
	}
	err := b.joinAt(t.Context(), "a..test:1")[0] // malformed, so no name server is asked
	if _, ok := errors.AsType[*net.DNSError](err); !ok {
		t.Errorf("an unknown name: %v", err)
	}
}

package transport

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestWithdrawnSecretEndsConnections: whoever connected with the old secret is cut off when this
// secret is withdrawn. A node that has changed to the new secret loses no call, not even one under
// way.
func TestWithdrawnSecretEndsConnections(t *testing.T) {
	checkLeaks(t)
	old, next := NewSecret(), NewSecret()
	mine, theirs := new(Credentials), new(Credentials)
	mine.must(t, old, next)
	theirs.must(t, old, next)
	begun, release := make(chan struct{}), make(chan struct{})
	server := listenPeer(t, "n1", with(mine))
	server.Handle(KindForward, func(ctx context.Context, from Hello, req []byte) ([]byte, error) {
		if string(req) == "slow" {
			close(begun)
			<-release
		}
		return echo(ctx, from, req)
	})
	servePeer(t, server)
	member, outsider := newPeer(t, "n2", with(theirs)), newPeer(t, "n3", bySecret(t, old))
	call := func(p *Peer, req string) error {
		_, err := p.Call(short(t), addressOf(server), KindForward, 0, []byte(req))
		return err
	}
	must(t, errors.Join(call(member, "x"), call(outsider, "x")))
	slow := make(chan error)
	go func() { slow <- call(member, "slow") }()
	<-begun

	mine.must(t, next, old)
	theirs.must(t, next, old)
	waitFor(t, "a connection made with the new secret", func() bool {
		if err := call(member, "x"); err != nil {
			t.Fatalf("while it goes over to the new secret: %v", err)
		}
		return server.callers() == 3
	})
	close(release)
	if err := <-slow; err != nil {
		t.Errorf("a call that was under way: %v", err)
	}
	waitFor(t, "the end of the old connection", func() bool { return server.callers() == 2 })

	mine.must(t, next)
	server.closeWithdrawn(mine.now.Load())
	if err := call(outsider, "x"); err == nil {
		t.Error("the old secret still counts on a connection that it has opened")
	}
	if err := call(member, "x"); err != nil {
		t.Errorf("a node with the new secret: %v", err)
	}
}

// TestCallsHaveTimeToEndAfterTheirSecret: the other nodes first get time to make new connections.
func TestCallsHaveTimeToEndAfterTheirSecret(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, credentials := pipePeer(t), new(Credentials)
		p.cfg.Credentials, p.conns = credentials, map[*ownedConn]struct{}{}
		credentials.must(t, NewSecret())
		ours, _ := net.Pipe()
		conn, _ := p.own(ours)
		conn.shown = []*x509.Certificate{credentials.now.Load().own.Leaf}
		p.start(p.expel)
		synctest.Wait()
		credentials.must(t, NewSecret())
		for _, open := range []int{1, 0} {
			time.Sleep(withdrawPause)
			synctest.Wait()
			if n := p.callers(); n != open {
				t.Errorf("%d connections are open, want %d", n, open)
			}
		}
		p.cancel()
		p.running.Wait()
	})
}

// TestRenewedAuthorityEndsNoConnection: the authority's new certificate is younger than those of
// the nodes.
func TestRenewedAuthorityEndsNoConnection(t *testing.T) {
	checkLeaks(t)
	secret, company := NewSecret(), newAuthority(t)
	pki := company.issue(time.Now().Add(30 * time.Minute))
	credentials := new(Credentials)
	must(t, credentials.Use([]Secret{secret}, pki))
	server := listenPeer(t, "n1", with(credentials))
	server.Handle(KindForward, echo)
	servePeer(t, server)
	if _, err := newPeer(t, "n2", by(t, []Secret{secret}, pki)).Call(short(t), addressOf(server), KindForward, 0, nil); err != nil {
		t.Fatal(err)
	}
	company.cert.NotBefore = time.Now().Add(-time.Minute)
	company.write("ca.pem", "CERTIFICATE", company.sign(company.cert, &company.key.PublicKey))
	must(t, credentials.Use([]Secret{secret}, pki))
	server.closeWithdrawn(credentials.now.Load())
	if server.callers() != 1 {
		t.Error("the connection was closed")
	}
}

// TestWithdrawnSecretEndsConnectionsToItsHolder: somebody who had the old secret was at a member's
// address. Before this was fixed, the leader's raft still sent him every write after the secret was
// changed, on a connection that was already open.
func TestWithdrawnSecretEndsConnectionsToItsHolder(t *testing.T) {
	checkLeaks(t)
	old, next := NewSecret(), NewSecret()
	mine := new(Credentials)
	mine.must(t, old)
	leader, holder := newPeer(t, "n1", with(mine)), newPeer(t, "n2", bySecret(t, old))
	holder.StreamLayer(0)
	conn, err := leader.StreamLayer(0).Dial(raft.ServerAddress(addressOf(holder)), 10*time.Second)
	must(t, err)
	mine.must(t, next)
	leader.closeWithdrawn(mine.now.Load())
	if _, err := conn.Write([]byte("a write")); err == nil {
		t.Error("the holder of the old secret is still sent what is written")
	}
}

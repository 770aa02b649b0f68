package secrets

// The files of a PKI may change in any order, on each machine at another time, and by mistake. So a
// node takes each part of them only when that cuts no member off:
//
//	a new authority                      at once, unless it has signed for this node and was withdrawn
//	a certificate of the same authority  at once, unless it is revoked
//	a certificate of another authority   when all members accept it
//	the end of an authority              when no member needs it any more
//	a revocation list                    at once, because it is meant to cut a node off
//
// A node that has met no other one, or whose certificate has expired, has nothing to lose, and
// takes the files as they are. No node ever trusts an authority of its clients.

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// Members tells a Keeper how to reach the other members.
type Members struct {
	Network network.Network
	Addrs   func() []string // of their peer ports
}

// UseMembers must be called before Watch. Without it, the node counts as alone.
func (a *Keeper) UseMembers(m Members) { a.members = m }

// ReserveForClients sets the authorities of this node's clients, unless those of the nodes include
// one. The Keeper decides for both sides, because their files may change at the same time.
func (a *Keeper) ReserveForClients(authorities []*x509.Certificate) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := certs.CheckApart(a.pki.Authorities, authorities); err != nil {
		return err
	}
	a.clients = authorities
	return nil
}

var (
	errWithdrawn = errors.New("--peer-ca has an authority that was withdrawn: take it out, or restart the node to trust it again")
	errRefused   = errors.New("--peer-cert waits until all members answer and accept it: put its authority into --peer-ca on all nodes, before any restart")
	errRevoked   = errors.New("--peer-cert is revoked: get a new one, before any restart")
	errNeeded    = errors.New("an authority that --peer-ca lacks now is trusted until all members answer and have certificates of another: " +
		"give all nodes their new --peer-cert, before any restart")
)

// renew takes what it can of changed files. The error says what it has left.
func (a *Keeper) renew(ctx context.Context) (changed bool, _ error) {
	pki := a.from.PKI
	if pki == nil {
		return false, nil
	}
	files := certs.FingerprintOf(pki.Cert, pki.Key, pki.CA)
	if files == a.files {
		return false, nil
	}
	a.mu.Lock()
	now, met := a.pki, a.met
	a.mu.Unlock()
	next, err := certs.Load(pki.Cert, pki.Key, pki.CA)
	if err == nil {
		err = certs.CheckRenewal(certs.Chain(now.Pair), certs.Chain(next.Pair), time.Now())
	}
	if err != nil {
		return false, fmt.Errorf("--peer-cert, --peer-key, --peer-ca: %w", err)
	}
	var left error
	if signer := certs.Signer(certs.Chain(now.Pair), now.Authorities); met && signer != nil {
		if !certs.Has(a.signers, signer) {
			a.signers = append(a.signers, signer)
		}
		next, left = a.safePart(ctx, now, next, signer)
	}
	if a.files = files; left != nil { // what is in use is in no file now, so also the earlier files are a change
		a.files = certs.Fingerprint{}
	}
	same := func(a, b []*x509.Certificate) bool { return slices.EqualFunc(a, b, (*x509.Certificate).Equal) }
	if same(certs.Chain(next.Pair), certs.Chain(now.Pair)) && same(next.Authorities, now.Authorities) && next.Revoked.Equal(now.Revoked) {
		return false, left
	}
	if err := a.usePKI(next); err != nil {
		a.files = certs.Fingerprint{} // the clients' file may change
		return false, err
	}
	for _, text := range next.Unused {
		a.log.Warn("a part of a certificate or key file is ignored", "detail", text)
	}
	return true, left
}

func (a *Keeper) usePKI(next certs.Loaded) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := certs.CheckApart(next.Authorities, a.clients); err != nil {
		return err
	}
	if a.pki = next; a.secrets == nil { // Open has not read the secret yet
		return nil
	}
	return a.credentials.UseLoaded(a.secrets, next)
}

// safePart returns the next state on the way from now to wanted, and why that is not wanted itself.
// The authority signer has signed the present certificate.
func (a *Keeper) safePart(ctx context.Context, now, wanted certs.Loaded, signer *x509.Certificate) (next certs.Loaded, left error) {
	next = wanted
	next.Authorities = certs.Without(wanted.Authorities, certs.Without(a.signers, now.Authorities))
	if len(next.Authorities) < len(wanted.Authorities) {
		left = errWithdrawn
	}
	if next.Revoked.Check(certs.Chain(next.Pair)) != nil {
		next.Pair, left = now.Pair, errors.Join(left, errRevoked)
	}
	// Another certificate with the same key may have expired, or have another name.
	ending := slices.DeleteFunc(slices.Clone(now.Authorities), func(c *x509.Certificate) bool { return slices.ContainsFunc(next.Authorities, c.Equal) })
	renewed := certs.Has([]*x509.Certificate{signer}, certs.Signer(certs.Chain(next.Pair), next.Authorities))
	if renewed && len(ending) == 0 {
		return next, left
	}
	answers, silent := a.members.try(ctx, next.Pair)
	refused, needed, ahead := false, silent, len(answers) > 0
	for _, answer := range answers {
		refused = refused || !answer.accepts
		needed = needed || certs.Signer(answer.chain, next.Authorities) == nil
		ahead = ahead && certs.Signer(answer.chain, []*x509.Certificate{signer}) == nil
	}
	// If all who answer have changed already, they may refuse the present certificate.
	held := !renewed && (refused || silent && !ahead)
	if held {
		next.Pair, left = now.Pair, errors.Join(left, errRefused)
	}
	if len(ending) > 0 && (needed || held) {
		next.Authorities, left = append(next.Authorities, ending...), errors.Join(left, errNeeded)
		next.Revoked = next.Revoked.With(now.Revoked, ending)
	}
	return next, left
}

// answer is what a handshake tells about a member.
type answer struct {
	chain   []*x509.Certificate
	accepts bool
}

// try shows a certificate to all members. The result silent says that one did not answer.
func (m Members) try(ctx context.Context, own tls.Certificate) (answers []answer, silent bool) {
	if m.Addrs == nil {
		return nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	addrs := m.Addrs()
	answers = make([]answer, len(addrs))
	var asking sync.WaitGroup
	for i, addr := range addrs {
		asking.Go(func() { answers[i] = m.shake(ctx, addr, own) })
	}
	asking.Wait()
	answers = slices.DeleteFunc(answers, func(a answer) bool { return a.chain == nil })
	return answers, len(answers) < len(addrs)
}

// trialTime allows for three round trips between continents, on a busy link.
const trialTime = 5 * time.Second

func (m Members) shake(ctx context.Context, addr string, own tls.Certificate) answer {
	raw, err := m.Network.Dial(ctx, addr)
	if err != nil {
		return answer{}
	}
	defer func() { _ = raw.Close() }() // nothing was sent
	stop := context.AfterFunc(ctx, func() { _ = raw.Close() })
	defer stop()
	conn := tls.Client(raw, &tls.Config{
		MinVersion: tls.VersionTLS13, InsecureSkipVerify: true, //nolint:gosec // nothing is sent, and the caller checks the chain
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &own, nil },
	})
	if conn.HandshakeContext(ctx) != nil {
		return answer{}
	}
	// In TLS 1.3, a refusal comes after the handshake. Otherwise the member closes in good order.
	_ = conn.CloseWrite() // then the read fails too
	_, err = conn.Read(make([]byte, 1))
	return answer{conn.ConnectionState().PeerCertificates, errors.Is(err, io.EOF)}
}

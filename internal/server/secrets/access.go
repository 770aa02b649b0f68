// Package secrets has what the nodes of a cluster recognize each other by. A Keeper reads this
// node's secret and certificates, and looks out for changes of their files (access.go,
// renewal.go). A Rotator gives all nodes a new secret while the cluster runs (rotation.go): a
// random one, or one that the operator has given to each member (edit.go).
package secrets

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"reflect"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// Access says how the nodes of a cluster recognize each other. With the zero value they trust
// everybody who reaches them.
type Access struct {
	// SecretFile names the file with the cluster's secret. Once the node has met another one, a
	// change of the file takes effect only when all members have it.
	SecretFile string
	// Secret has the text of such a file, for a node without one.
	Secret string
	// PKI names files with certificates, which replace those that nodes make from the secret. The
	// node reads these files again when they change.
	PKI *transport.PKI
	// AlsoOpen also allows connections with nodes that have no secret.
	AlsoOpen bool
}

func (a *Access) given() bool { return a.SecretFile != "" || a.Secret != "" }

// secret reads the secret in the configuration.
func (a *Access) secret() (given transport.Secret, err error) {
	text, source := a.Secret, "RAFTCASK_SECRET"
	if a.SecretFile != "" {
		if text, err = input.ReadText(a.SecretFile); err != nil {
			return given, fmt.Errorf("--secret-file: %w", err)
		}
		source = "--secret-file " + a.SecretFile
	}
	if given, err = transport.ParseSecret(input.Trim(text)); err != nil {
		return given, fmt.Errorf("%s: %w", source, err)
	}
	return given, nil
}

// Check reads the files as Open does, but leaves the data directory alone. The credentials are nil
// without a secret.
func Check(a Access, log *slog.Logger) (*transport.Credentials, error) {
	if !a.given() {
		return nil, nil
	}
	given, err := a.secret()
	if err != nil {
		return nil, err
	}
	credentials := new(transport.Credentials)
	if err := credentials.Use([]transport.Secret{given}, a.PKI); err != nil {
		return credentials, fmt.Errorf("--peer-cert, --peer-key, --peer-ca: %w", err)
	}
	for _, text := range credentials.Unused() {
		log.Warn("a part of a certificate or key file is ignored", "detail", text)
	}
	return credentials, nil
}

// accessCheck is the time between two checks of the files.
const accessCheck = 2 * time.Second

// Keeper is the current state of an Access.
type Keeper struct {
	from        Access
	fs          vfs.FS
	log         *slog.Logger
	dir         string                 // the data directory, which has the secret after a rotation
	credentials *transport.Credentials // nil: no certificates are required

	mu      sync.Mutex                // guards the fields below
	gossip  func(keys [][]byte) error // receives changed keys; nil while gossip is not running
	given   transport.Secret          // the secret in the configuration
	secrets []transport.Secret        // the secrets that this node accepts; it uses the first
	rotated *secretRing               // nil: the secret in the configuration is in use
	proven  bool                      // the secret in use is the cluster's, so no file replaces it
	met     bool                      // another node has accepted this one
	pki     certs.Loaded              // the certificates in use, if there is a PKI
	clients []*x509.Certificate       // the authorities of clients, which pki must not trust
	unused  error                     // why the files are not in use, or nil

	remembered [2]transport.Secret // the secret in use and the configured one, when edited was set
	edited     string              // the fingerprint of the configured secret, if that is an edit

	// Only one goroutine at a time may call Read or Watch, which use these.
	members Members
	files   certs.Fingerprint   // of the files of the PKI, if all of them are in use; otherwise zero
	signers []*x509.Certificate // the authorities that have signed for this node
}

// Open reads the files for the first time.
func Open(a Access, fs vfs.FS, dir string, log *slog.Logger) (*Keeper, error) {
	current := &Keeper{from: a, fs: fs, dir: dir, log: log}
	if !a.given() {
		return current, nil
	}
	current.credentials = new(transport.Credentials)
	if _, err := current.Read(); err != nil {
		return nil, err
	}
	current.logUnused(log)
	return current, nil
}

// logUnused says why the configured secret is not in use, if it is not.
func (a *Keeper) logUnused(log *slog.Logger) {
	switch _, used := a.configured(); {
	case used:
	case a.Edited():
		log.Info("the edited secret takes effect when all members have it; \"raftcask cluster rotate-secret\" needs no edits")
	default:
		log.Warn("the secret in the configuration is stale, and is not used: "+
			"\"raftcask secret --data DIR\" prints the cluster's", "file", filepath.Join(a.dir, SecretFile))
	}
}

// Reopen prepares for a restart within the process, perhaps with another data directory. The node
// goes on with what it uses, whatever has become of the files.
func (a *Keeper) Reopen(fs vfs.FS) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.remembered = [2]transport.Secret{}
	if a.fs, a.gossip = fs, nil; a.credentials != nil {
		_, _ = a.readLocked(false) // Watch reports the error
	}
}

// Read reads the files, and takes what is safe. The error says what it has left.
func (a *Keeper) Read() (changed bool, err error) { return a.read(context.Background()) }

func (a *Keeper) read(ctx context.Context) (changed bool, err error) {
	renewed, left := a.renew(ctx)
	a.mu.Lock()
	defer a.mu.Unlock()
	changed, err = a.readLocked(false)
	if err == nil {
		a.rememberLocked()
	}
	a.unused = errors.Join(err, left)
	return changed || renewed, a.unused
}

// readLocked reads the secrets. The parameter turned says that a rotation has just written the ring.
func (a *Keeper) readLocked(turned bool) (changed bool, err error) {
	given := a.given
	if a.secrets == nil || !input.OnlyOnce(a.from.SecretFile) {
		inFile, err := a.from.secret()
		switch {
		case err == nil:
			given = inFile
		case !turned: // a rotation does not need the file
			return false, err
		}
	}
	rotated, secrets, err := readRing(a.fs, a.dir)
	a.given = given
	if a.proven && !turned && (a.met || rotated == nil && err == nil) {
		stored := rotated
		if stored == nil {
			stored = &secretRing{Secrets: []string{given.Text()}}
		}
		// Any other secret would cut this node off, now or at its next start.
		if own := a.ringLocked(); err != nil || !reflect.DeepEqual(stored, &own) {
			rotated, secrets = &own, a.secrets
			if err = own.write(a.fs, a.dir); err != nil {
				return false, fmt.Errorf("keep the cluster's secret: %w", err)
			}
		}
	}
	if err != nil {
		return false, err
	}
	a.proven = a.proven || rotated != nil
	if rotated == nil {
		secrets = []transport.Secret{given}
	} else if len(secrets) == 1 && secrets[0] == given { // the configuration has the new secret now, so delete the copy
		rotated = nil
		if err := a.fs.Remove(filepath.Join(a.dir, SecretFile)); err != nil {
			return false, err
		}
	}
	if reflect.DeepEqual(secrets, a.secrets) {
		return false, nil
	}
	if a.from.PKI != nil {
		err = a.credentials.UseLoaded(secrets, a.pki)
	} else {
		err = a.credentials.Use(secrets, nil)
	}
	if err != nil {
		return false, err
	}
	a.secrets, a.rotated = secrets, rotated
	if a.gossip != nil {
		err = a.gossip(a.credentials.GossipKeys())
	}
	return true, err
}

// UseGossip sets the function that receives changed keys. The caller must have started gossip.
func (a *Keeper) UseGossip(take func(keys [][]byte) error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.gossip = take
}

// private returns an error if a new secret could fall into the wrong hands.
func (a *Keeper) private() error {
	switch {
	case a.credentials == nil:
		return errors.New("this node has no secret (--secret-file)")
	case a.from.AlsoOpen:
		return errors.New("this node lets nodes without the secret in too: restart it without --insecure first")
	}
	return nil
}

// ring returns the secrets in use in the form that a rotation needs.
func (a *Keeper) ring() secretRing {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.ringLocked()
}

func (a *Keeper) ringLocked() secretRing {
	if a.rotated != nil {
		return *a.rotated
	}
	return secretRing{Secrets: []string{a.secrets[0].Text()}}
}

// rotate takes the next step of a rotation. The step is on disk before it takes effect.
func (a *Keeper) rotate(next *secretRing) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.ringLocked()
	if !next.follows(&now) {
		return errors.New("it takes part in another change of the secret")
	}
	if reflect.DeepEqual(next, &now) {
		return nil
	}
	if err := next.write(a.fs, a.dir); err != nil {
		return fmt.Errorf("keep the new secret: %w", err)
	}
	_, err := a.readLocked(true)
	a.rememberLocked()
	return err
}

// Credentials returns nil if no certificates are required.
func (a *Keeper) Credentials() *transport.Credentials { return a.credentials }

// GossipKeys returns nil if gossip is not encrypted.
func (a *Keeper) GossipKeys() [][]byte {
	if a.credentials == nil {
		return nil
	}
	return a.credentials.GossipKeys()
}

// Watch reads changed files again until ctx ends. The function met reports whether another node has
// answered this one. Until then, the operator may correct a wrong secret.
func (a *Keeper) Watch(ctx context.Context, log *slog.Logger, met func() bool) {
	if a.credentials == nil {
		return
	}
	var last string
	given, _ := a.configured()
	for wait.For(ctx, accessCheck) {
		if !a.from.AlsoOpen && met() {
			a.prove()
		}
		changed, err := a.read(ctx)
		if changed {
			log.Info("new connections between nodes use the changed secret or certificate")
		}
		if now, _ := a.configured(); now != given {
			given = now
			a.logUnused(log)
		}
		if err != nil && err.Error() != last && ctx.Err() == nil {
			log.Warn("the changed secret or certificate is not used", "error", err)
		}
		last = ""
		if err != nil {
			last = err.Error()
		}
	}
	a.keepForNextStart(log)
}

// keepForNextStart stores the cluster's secret if the file was edited just before the node stops.
// The node would otherwise start with a secret that no other one accepts yet.
func (a *Keeper) keepForNextStart(log *slog.Logger) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.met || input.OnlyOnce(a.from.SecretFile) {
		return
	}
	if now, err := a.from.secret(); err != nil || now == a.given {
		return
	}
	if _, err := a.readLocked(false); err != nil {
		log.Warn("the changed secret or certificate is not used", "error", err)
	}
}

func (a *Keeper) prove() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.proven, a.met = true, true
	a.rememberLocked() // before the file is read again, so that an edit counts from now on
}

// Ignored reports whether the node does not use the secret in its configuration, and why it does
// not use its files as they are.
func (a *Keeper) Ignored() (secret bool, files error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.secrets != nil && a.given != a.secrets[0], a.unused
}

// configured returns the secret in the configuration, and whether it is in use.
func (a *Keeper) configured() (given transport.Secret, used bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.given, a.given == a.secrets[0]
}

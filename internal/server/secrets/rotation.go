package secrets

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// A new secret replaces the old one while the cluster runs, in three steps: accept the new one too,
// use it, forget the old one. All nodes take a step before any node takes the next one. So any two
// nodes can always connect, and the next leader can continue where the last one stopped.
//
// An outsider who knows the old secret must not learn the new one. So nodes answer requests about
// their secrets with fingerprints. Only a leader that a majority has just confirmed sends the new
// secret, and only to members.
//
// The operator decides where secrets come from, and the source is often read-only: a mounted file,
// a credential of systemd, an environment variable. So nodes keep the new secret in their data
// directories. They use this copy until the configuration has the new secret too.

// SecretFile is in the data directory of a node whose cluster has rotated its secret.
const SecretFile = "secret.json"

// secretRing has one or two secrets, the older one first.
type secretRing struct {
	Secrets []string `json:"secrets"`
	Next    bool     `json:"next,omitempty"` // the newer one of the two is in use
}

// parse returns the secrets of a valid ring. The first one is in use.
func (r *secretRing) parse() (secrets []transport.Secret, err error) {
	if err := r.checkShape(); err != nil {
		return nil, err
	}
	for _, text := range r.Secrets {
		s, err := transport.ParseSecret(text)
		if err != nil {
			return nil, err
		}
		secrets = append(secrets, s)
	}
	if r.Next {
		slices.Reverse(secrets)
	}
	return secrets, nil
}

// step returns how many of the three steps a node has taken in the change from pair[0] to pair[1].
// -1 means that the node has other secrets.
func (r *secretRing) step(pair []string) int {
	switch last := r.Secrets[len(r.Secrets)-1]; {
	case last == pair[1] && len(r.Secrets) == 1:
		return 3
	case last == pair[1] && r.Next:
		return 2
	case last == pair[1]:
		return 1
	case r.Secrets[0] == pair[0] && !r.Next: // the node may also accept a third secret, which nobody uses
		return 0
	}
	return -1
}

// pair returns the old and the new secret of a change. The old one is "" if the ring has only one
// secret.
func (r *secretRing) pair() []string {
	if len(r.Secrets) == 1 {
		return []string{"", r.Secrets[0]}
	}
	return r.Secrets
}

// fingerprints returns the ring with fingerprints in place of the secrets.
func (r *secretRing) fingerprints() secretRing {
	return secretRing{Secrets: fingerprints(r.Secrets), Next: r.Next}
}

// fingerprints returns hashes that identify secrets. They reveal nothing: secrets are random.
func fingerprints(secrets []string) []string {
	out := make([]string, len(secrets))
	for i, text := range secrets {
		sum := sha256.Sum256([]byte("fingerprint of " + text))
		out[i] = hex.EncodeToString(sum[:8])
	}
	return out
}

// ringAt returns the ring of a node that has taken the given number of steps: see secretRing.step.
func ringAt(step int, pair []string) secretRing {
	return []secretRing{{Secrets: pair[:1]}, {Secrets: pair}, {Secrets: pair, Next: true}, {Secrets: pair[1:]}}[step]
}

// follows reports whether r is equal to another ring, or one step after it. A new secret that
// nobody uses yet may also be replaced: a new leader that does not know it makes another one.
func (r *secretRing) follows(before *secretRing) bool {
	if len(r.Secrets) == 2 && len(before.Secrets) == 2 && !r.Next && !before.Next {
		return r.Secrets[0] == before.Secrets[0]
	}
	pair := before.Secrets
	if len(r.Secrets) == 2 {
		pair = r.Secrets
	}
	if len(pair) != 2 {
		return reflect.DeepEqual(r, before)
	}
	from, to := before.step(pair), r.step(pair)
	return from >= 0 && (to == from || to == from+1)
}

func (r *secretRing) checkShape() error {
	if len(r.Secrets) < 1 || len(r.Secrets) > 2 || r.Next && len(r.Secrets) == 1 {
		return fmt.Errorf("unexpected number of secrets: %d", len(r.Secrets))
	}
	return nil
}

// readRing returns the ring in a data directory, and its secrets. The ring is nil if there is no
// file.
func readRing(fs vfs.FS, dir string) (r *secretRing, secrets []transport.Secret, err error) {
	path := filepath.Join(dir, SecretFile)
	text, err := vfs.ReadFile(fs, path)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil, nil
	}
	r = new(secretRing)
	if err == nil {
		err = json.Unmarshal(text, r)
	}
	if err == nil {
		secrets, err = r.parse()
	}
	if err != nil {
		return nil, nil, fmt.Errorf("%s, which \"raftcask cluster rotate-secret\" has written: %w", path, err)
	}
	return r, secrets, nil
}

// RotatedSecret returns the secret that the node of a data directory has used since the last
// rotation.
func RotatedSecret(dir string) (string, error) {
	r, secrets, err := readRing(vfs.OS(), dir)
	if err != nil {
		return "", err
	}
	if r == nil {
		return "", fmt.Errorf("%s has no secret of its own: its node uses --secret-file or RAFTCASK_SECRET", dir)
	}
	return secrets[0].Text(), nil
}

// write replaces the file. A crash leaves the old ring or the new one.
func (r *secretRing) write(fs vfs.FS, dir string) error {
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(fs, dir, SecretFile, append(text, '\n')) // other users cannot read it
}

// Rotation describes the progress of a change of the secret.
type Rotation struct {
	Done bool `json:"done"`
	// Begun: the members are changing to a secret that was made for this request. Otherwise they
	// must finish an earlier change first: repeat the request without AGAIN.
	Begun   bool            `json:"begun"`
	Message string          `json:"message"`
	Nodes   []RotatedMember `json:"nodes"`
}

// RotatedMember describes the progress of one node, in words.
type RotatedMember struct {
	ID    string `json:"id"`
	State string `json:"state"`
}

var stepNames = []string{"uses the old secret", "accepts the new secret too", "uses the new secret, and accepts the old one", "uses the new secret only"}

// secretRequest is a request from one node to another. An empty one asks for the node's progress.
type secretRequest struct {
	Step   *secretRing `json:"turn,omitempty"`   // from the leader: take this step
	Rotate bool        `json:"rotate,omitempty"` // to the leader: an operator wants a change
	Again  bool        `json:"again,omitempty"`  // the operator has asked before, so start no new change
}

// secretAnswer is a node's progress. It has only fingerprints.
type secretAnswer struct {
	secretRing
	Edited string `json:"edited,omitempty"` // the configured secret, if it waits to take effect
}

// Rotator takes part in changes of the secret, and directs them while this node leads.
type Rotator struct {
	Keeper  *Keeper
	Node    *cluster.Node
	Peer    *transport.Peer
	GroupID uint32
	Log     *slog.Logger

	rotating wait.Mutex // held during a change of the secret
}

// ErrNoLeader means that a change was not begun or continued, because this node knows no leader.
var ErrNoLeader = errors.New("no leader is known")

// Rotate begins or continues a change of the secret, with the help of the leader. After an error,
// the old secret is still accepted.
func (s *Rotator) Rotate(ctx context.Context, again bool) (r Rotation, err error) {
	id, addr, _, ok := s.Node.Group().Leader()
	if !ok {
		return r, ErrNoLeader
	}
	err = s.Keeper.private()
	switch {
	case err != nil:
	case id == s.Node.ID():
		r, err = s.rotate(ctx, again)
	default:
		err = s.callSecret(ctx, addr, secretRequest{Rotate: true, Again: again}, &r)
	}
	return r, err
}

// rotate takes as many steps as all members accept. It runs on the leader. If the parameter again
// is true, rotate starts no new change. Otherwise it finishes any change in progress, and then
// starts another one. An outsider who knows the old secret may have started the change in progress,
// and know its new secret.
func (s *Rotator) rotate(ctx context.Context, again bool) (Rotation, error) {
	s.rotating.Lock() // one change at a time; ctx limits how long it takes
	defer s.rotating.Unlock()
	for began := time.Now(); ; {
		all, err := s.survey(ctx)
		if err != nil {
			return Rotation{}, err
		}
		own := s.Keeper.ring()
		pair := changeOf(&own, all, again)
		if own.step(pair) == 0 { // the leader takes the first step alone, which begins the change
			first := ringAt(1, pair)
			if _, err := s.rotateSecret(&first); err != nil {
				return Rotation{}, err
			}
			again = true // the next round continues this change
			continue
		}
		known := fingerprints(pair)
		r, behind, step := progressOf(all, known)
		r.Begun = again
		if len(behind) == 0 {
			return r, nil
		}
		next := ringAt(step, pair)
		s.askMembers(ctx, behind, secretRequest{Step: &next})
		r, behind, _ = progressOf(all, known)
		r.Begun = again
		if len(behind) == 0 && !r.Done { // a member has refused the step, or did not answer
			return r, nil
		}
		if time.Since(began) > reportAfter {
			r.Done, r.Message = false, "the change goes on when you repeat the command"
			return r, nil
		}
	}
}

// reportAfter is the time after which rotate takes no further step. Between distant nodes, a whole
// change outlasts a request. A caller that has got no answer begins another change, and so would never end.
const reportAfter = 2 * time.Second

// survey makes sure that this node still leads, and asks the members for their progress. The
// configuration of a deposed leader could still include a node that was removed.
func (s *Rotator) survey(ctx context.Context) (all []*standing, _ error) {
	node := s.Node
	if err := node.Freshen(ctx); err != nil {
		return nil, err
	}
	if !node.Group().IsLeader() {
		return nil, errors.New("another node leads now; repeat the command")
	}
	for _, m := range node.Members(ctx).Members {
		if m.Vote != cluster.NotMember {
			all = append(all, &standing{Status: m})
		}
	}
	s.askMembers(ctx, all, secretRequest{})
	return all, nil
}

// changeOf returns the old and the new secret of the change. The old one is "" if this node has
// forgotten it already.
func changeOf(own *secretRing, all []*standing, again bool) []string {
	if len(own.Secrets) == 2 {
		return own.pair()
	}
	mine := fingerprints(own.Secrets)[0]
	for _, m := range all {
		if m.err != nil || len(m.ring.Secrets) == 1 {
			continue
		}
		if m.ring.Secrets[1] == mine {
			return own.pair()
		}
		again = false // an earlier leader made the member's new secret, which nobody uses: make another
	}
	if again {
		return own.pair()
	}
	return []string{own.Secrets[0], transport.NewSecret().Text()}
}

// standing is the progress of a member, or why it is not known.
type standing struct {
	cluster.Status
	ring   secretRing // fingerprints
	edited string     // see secretAnswer
	err    error
}

// progressOf returns the progress of the change, and the members that must take the next step
// (behind). behind is empty if the change is complete, if a member does not answer, or if a member
// has other secrets. next is the number of the next step.
func progressOf(all []*standing, pair []string) (r Rotation, behind []*standing, next int) {
	lowest, missing := 3, len(all) == 0 // the list is empty while raft is being restarted
	for _, m := range all {
		step := -1
		if m.err == nil {
			step = m.ring.step(pair)
		}
		switch {
		case m.err != nil:
			r.Nodes = append(r.Nodes, RotatedMember{m.ID, m.err.Error()})
		case step < 0:
			r.Nodes = append(r.Nodes, RotatedMember{m.ID, "has another secret than the leader: look at its --secret-file, and at " + SecretFile + " in its data directory"})
		default:
			r.Nodes = append(r.Nodes, RotatedMember{m.ID, stepNames[step]})
		}
		missing = missing || step < 0
		if step < lowest {
			lowest, behind = step, nil
		}
		if step == lowest {
			behind = append(behind, m)
		}
	}
	switch {
	case missing:
		r.Message = "the old secret is still accepted: the change goes on when every member takes part; repeat the command then"
		return r, nil, 0
	case lowest == 3:
		r.Done, r.Message = true, "all members use the new secret, and accept no other"
		return r, nil, 0
	}
	return r, behind, lowest + 1
}

// secretTimeout limits one request to the members, because a node that is down never answers.
const secretTimeout = 2 * time.Second

func (s *Rotator) askMembers(ctx context.Context, members []*standing, req secretRequest) {
	ctx, cancel := context.WithTimeout(ctx, secretTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, m := range members {
		asking.Go(func() {
			var answer secretAnswer
			if m.RaftID == s.Node.ID() {
				answer, m.err = s.rotateSecret(req.Step)
			} else if m.err = s.callSecret(ctx, m.RaftID+"@"+m.PeerAddr, req, &answer); m.err == nil {
				m.err = answer.checkShape()
			}
			m.ring, m.edited = answer.secretRing, answer.Edited
		})
	}
	asking.Wait()
}

func (s *Rotator) callSecret(ctx context.Context, addr string, req secretRequest, answer any) error {
	data, err := json.Marshal(req)
	if err != nil {
		return err
	}
	if data, err = s.Peer.Call(ctx, addr, transport.KindSecret, s.GroupID, data); err != nil {
		return err
	}
	return json.Unmarshal(data, answer)
}

// Serve answers other members. It is a transport.Handler.
func (s *Rotator) Serve(ctx context.Context, from transport.Hello, data []byte) ([]byte, error) {
	var req secretRequest
	if err := json.Unmarshal(data, &req); err != nil {
		return nil, fmt.Errorf("a request about the secret: %w", err)
	}
	if err := s.Keeper.private(); err != nil {
		return nil, err
	}
	if req.Rotate {
		r, err := s.rotate(ctx, req.Again)
		if err != nil {
			return nil, err
		}
		return json.Marshal(r)
	}
	if id, _, _, ok := s.Node.Group().Leader(); req.Step != nil && (!ok || id != from.NodeID || id == s.Node.ID()) {
		return nil, fmt.Errorf("%s does not lead, and only the leader gives out a secret", datadir.NameOf(from.NodeID))
	}
	answer, err := s.rotateSecret(req.Step)
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// rotateSecret takes the next step, if there is one, and returns this node's progress.
func (s *Rotator) rotateSecret(next *secretRing) (secretAnswer, error) {
	if next != nil {
		if _, err := next.parse(); err != nil {
			return secretAnswer{}, err
		}
		if err := s.Keeper.rotate(next); err != nil {
			return secretAnswer{}, err
		}
		s.Log.Info("the cluster changes its secret", "this_node", stepNames[next.step(next.pair())])
	}
	ring := s.Keeper.ring()
	_, edited := s.Keeper.edit()
	return secretAnswer{ring.fingerprints(), edited}, nil
}

package secrets

// An edited secret takes effect once every member has it in its configuration. The leader then
// rotates to that secret as to any other, so no node is cut off.
//
// A configured secret can also differ from the cluster's because it is stale, and perhaps leaked.
// So each node remembers which secrets are overruled: those that it has used, and those that were
// in its configuration when the cluster changed to another one. It never reports these as edits.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// historyFile is in the data directory. It is apart from SecretFile, which is deleted when the
// configuration has the cluster's secret.
const historyFile = "secret-history.json"

// history has only fingerprints.
type history struct {
	InUse     string   `json:"in_use"`
	Overruled []string `json:"overruled"` // includes InUse
}

func fingerprint(s transport.Secret) string { return fingerprints([]string{s.Text()})[0] }

// rememberLocked brings the history up to date, and decides whether the configured secret is an
// edit. If the history is lost, or has missed a rotation, the configured secret counts as stale.
// After an error of the disk, there is no edit until a later call succeeds.
func (a *Keeper) rememberLocked() {
	now := [2]transport.Secret{a.secrets[0], a.given}
	if !a.proven || a.remembered == now {
		return
	}
	given := fingerprint(a.given)
	past, err := updateHistory(a.fs, a.dir, fingerprint(a.secrets[0]), given)
	if err != nil {
		a.log.Debug("cannot update "+historyFile, "error", err) // the node reports a failing disk
		return
	}
	a.remembered, a.edited = now, given
	if slices.Contains(past.Overruled, given) {
		a.edited = ""
	}
}

func updateHistory(fs vfs.FS, dir, inUse, given string) (past history, _ error) {
	text, err := vfs.ReadFile(fs, filepath.Join(dir, historyFile))
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return past, err
	}
	if json.Unmarshal(text, &past) == nil && past.InUse == inUse {
		return past, nil
	}
	past.InUse, past.Overruled = inUse, append(past.Overruled, inUse, given)
	slices.Sort(past.Overruled)
	past.Overruled = slices.Compact(past.Overruled)
	if text, err = json.Marshal(past); err != nil {
		return past, err
	}
	return past, vfs.WriteFileAtomic(fs, dir, historyFile, append(text, '\n'))
}

// edit returns the configured secret. If that is an edit which waits, it also returns its
// fingerprint.
func (a *Keeper) edit() (given transport.Secret, edited string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.secrets == nil || a.remembered != [2]transport.Secret{a.secrets[0], a.given} {
		return a.given, ""
	}
	return a.given, a.edited
}

// Edited reports whether the configured secret waits for the other members.
func (a *Keeper) Edited() bool {
	_, edited := a.edit()
	return edited != ""
}

// ApplyEdits changes the cluster's secret to one that all members have been given, until ctx ends.
// It sends nothing while this node uses its configured secret alone, or has a stale one.
func (s *Rotator) ApplyEdits(ctx context.Context) {
	if s.Keeper.private() != nil {
		return
	}
	var last string
	for wait.For(ctx, accessCheck) {
		err := s.applyEdit(ctx)
		if err == nil {
			last = ""
		} else if err.Error() != last && ctx.Err() == nil {
			last = err.Error()
			s.Log.Info("the old secret is still accepted", "reason", err)
		}
	}
}

func (s *Rotator) applyEdit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.Node.Group().AdminTime())
	defer cancel()
	leads := s.Node.Group().IsLeader()
	if leads && s.Keeper.Edited() {
		if err := s.beginEdit(ctx); err != nil {
			return err
		}
	}
	given, _ := s.Keeper.edit()
	ring := s.Keeper.ring()
	if len(ring.Secrets) == 1 || ring.Secrets[1] != given.Text() {
		return nil
	}
	// A leader that has taken the last step does not know who lacks it, so followers ask. They do
	// not ask earlier, because a leader without the first step would make a random secret.
	if !leads && !ring.Next {
		return nil
	}
	r, err := s.Rotate(ctx, true)
	if err == nil && !r.Done {
		err = errors.New("the change to the edited secret goes on when all members answer")
	}
	return err
}

// beginEdit takes the leader's first step, if all members are ready for the edited secret.
func (s *Rotator) beginEdit(ctx context.Context) error {
	s.rotating.Lock()
	defer s.rotating.Unlock()
	all, err := s.survey(ctx)
	if err != nil {
		return err
	}
	given, edited := s.Keeper.edit()
	own := s.Keeper.ring()
	pair := []string{own.Secrets[0], given.Text()}
	if edited == "" || own.step(pair) > 0 { // the change has begun
		return nil
	}
	if err := readyFor(fingerprints(pair), all); err != nil {
		return err
	}
	_, err = s.rotateSecret(new(ringAt(1, pair)))
	return err
}

// readyFor returns an error unless all members have the second secret of a pair as an edit, and
// take part in no other change. A member of a release that knows no edits reports none.
func readyFor(pair []string, all []*standing) error {
	if len(all) == 0 { // raft is being restarted
		return errors.New("the members are not known")
	}
	var lacking []string
	for _, m := range all {
		switch {
		case m.err != nil || m.edited != pair[1]:
			lacking = append(lacking, m.ID)
		case !slices.Equal(m.ring.Secrets, pair[:1]) && !slices.Equal(m.ring.Secrets, pair):
			return errors.New(`another change of the secret is not complete: run "raftcask cluster rotate-secret"`)
		}
	}
	if len(lacking) > 0 {
		return fmt.Errorf("the edited secret waits for %s: each member must answer, and must have got that secret since its upgrade to 0.13 and since the last rotation", strings.Join(lacking, ", "))
	}
	return nil
}

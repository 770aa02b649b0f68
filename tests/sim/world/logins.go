package world

// Administrators create users, change their passwords and delete them, also during faults. Each
// user is a register with one writer, and each verdict on a login is a read of that register.

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// userHistory has the changes of one user. The n-th gives the user the n-th password, or deletes
// the user. None follows a deletion, or a change that was not acknowledged.
type userHistory struct {
	name    string
	changes []userChange
}

type userChange struct {
	deletes     bool
	sent, acked time.Time // acked may be zero
}

func (u *userHistory) password(n int) string { return fmt.Sprint(u.name, "-", n) }

// isValid reports whether the n-th password was the user's all the time between two moments.
func (u *userHistory) isValid(n int, from, to time.Time) bool {
	own := u.changes[n]
	return !own.deletes && own.ackedBefore(from) && (n == len(u.changes)-1 || u.changes[n+1].sent.After(to))
}

// isRevoked reports whether the n-th password had certainly lost its validity at a moment.
func (u *userHistory) isRevoked(n int, at time.Time) bool {
	return u.changes[n].deletes || n < len(u.changes)-1 && u.changes[n+1].ackedBefore(at)
}

func (c userChange) ackedBefore(t time.Time) bool { return !c.acked.IsZero() && c.acked.Before(t) }

const administrators = 2

// administer is the life of one user.
func (v *visitors) administer() {
	u := &userHistory{name: fmt.Sprint("member", rand.Uint32())}
	for n := 0; !v.done.Load(); n++ {
		// A node checks such a hash at once. Its own hashes would take most of a run's processor
		// time.
		args := []string{"ACL", "SETUSER", u.name, "on", "resetpass", fmt.Sprintf("#%x", sha256.Sum256([]byte(u.password(n)))), "~member/*", "+set"}
		deletes := n > 0 && oneIn(4)
		if deletes {
			args = []string{"ACL", "DELUSER", u.name}
		}
		v.mu.Lock()
		u.changes = append(u.changes, userChange{deletes: deletes, sent: time.Now()})
		if n == 0 {
			v.users = append(v.users, u)
		}
		v.mu.Unlock()
		m := v.elsewhere()
		_, err := v.ask(m, args...)
		v.say("change %d of %s at %s, %s: %v", n, u.name, m.name, args[1], err)
		if err != nil {
			return
		}
		v.mu.Lock()
		u.changes[n].acked = time.Now()
		v.mu.Unlock()
		if deletes {
			return
		}
		time.Sleep(upTo(6 * time.Second))
	}
}

// someLogin chooses among the latest users and their latest passwords. The user may be nil.
func (v *visitors) someLogin() (u *userHistory, n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.users) == 0 {
		return nil, 0
	}
	u = pick(v.users[max(len(v.users)-administrators-1, 0):]...)
	return u, max(len(u.changes)-1-pick(0, 0, 1, 1, 2), 0)
}

func (v *visitors) logIn(m *machine, wait func()) {
	c := plain{net: v.net, addr: m.at(respPort)}
	defer c.close()
	if !c.exchange(time.Second, "PING").ok() {
		return
	}
	wait()
	u, n := v.someLogin()
	if u == nil {
		return
	}
	login := c.exchange(30*time.Second, "AUTH", u.name, u.password(n))
	v.mu.Lock()
	known := userHistory{u.name, slices.Clone(u.changes)}
	v.mu.Unlock()
	what := fmt.Sprintf("AUTH with %s at %s, sent at %.3f s: %v", u.password(n), m.name, login.began.Sub(v.begin).Seconds(), login)
	v.say("%s", what)
	text, _ := login.reply.(harness.RedisError)
	switch wrong := strings.HasPrefix(string(text), "WRONGPASS"); {
	case login.err != nil:
	case known.isValid(n, login.began, time.Now()):
		if v.objects(rightVerdicts, wrong, false) {
			v.object(rightVerdicts, "the password was valid: %s", what)
		}
		v.checkRefusal(v.name, m, "AUTH", string(text), login.began, refusal.Case{Took: login.took})
	case known.isRevoked(n, login.began):
		// Without a majority, a node may let the client in provisionally, but not for writes.
		wrote := login.ok() && c.exchange(30*time.Second, "SET", "member/"+u.name, "").ok()
		if v.objects(rightVerdicts, wrote, false) {
			v.object(rightVerdicts, "the password was revoked, and its client has written afterwards: %s", what)
		}
	}
}

package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// Event is a change between two looks at the cluster. It has happened up to a second before At.
type Event struct {
	At   int64  `json:"at"`
	Kind Kind   `json:"kind"`
	Node string `json:"node,omitempty"`
	Text string `json:"text"`
}

// Kind says how an event matters.
type Kind string

// The kinds.
const (
	Election Kind = "election"
	Trouble  Kind = "trouble"
	Relief   Kind = "relief" // the end of a trouble
	Info     Kind = "info"
)

const (
	// troubleAfter is how long a problem must last to become an event. Each election gives all
	// nodes a problem for a moment.
	troubleAfter = 2 * time.Second
	// mergeEvery keeps the merges of a busy node from pushing out all other events.
	mergeEvery = 5 * time.Minute
)

func (tl *Timeline) note(kind Kind, node, format string, args ...any) {
	tl.events = append(tl.events, Event{At: tl.at, Kind: kind, Node: node, Text: fmt.Sprintf(format, args...)})
}

// lasting notices when a trouble has lasted long enough to be told, and when it ends after that.
type lasting struct {
	since int64 // 0: there is no trouble
	told  bool
}

func (l *lasting) look(at int64, there bool) (begins, ends bool) {
	switch {
	case !there:
		ends, *l = l.told, lasting{}
	case l.since == 0:
		l.since = at
	case !l.told && at-l.since >= troubleAfter.Milliseconds():
		begins, l.told = true, true
	}
	return begins, ends
}

// leadership is the last leader that was seen.
type leadership struct {
	term   uint64
	outage lasting
}

func (tl *Timeline) noteLeader(state *cluster.Members) {
	l := &tl.leader
	i := slices.IndexFunc(state.Members, func(st cluster.Status) bool { return st.ID == state.Leader && st.Role == cluster.RoleLeader })
	if i >= 0 && state.Members[i].Term > l.term {
		verb := "was elected"
		if l.term == 0 {
			verb = "leads" // it may have led long before this node started
		}
		l.term = state.Members[i].Term
		tl.note(Election, state.Leader, "%s %s in term %d", state.Leader, verb, l.term)
	}
	if l.term == 0 {
		return
	}
	since := l.outage.since
	switch begins, ends := l.outage.look(tl.at, !state.Writes); {
	case begins:
		tl.note(Trouble, "", "%s can take no writes", tl.self)
	case ends:
		tl.note(Relief, "", "Writes resumed after about %s", (time.Duration(tl.at-since) * time.Millisecond).Round(time.Second))
	}
}

func (tl *Timeline) noteMembers(state *cluster.Members) {
	founded := len(tl.members) > 0 // the first members that this node sees have not just joined
	present := map[string]bool{}
	for i := range state.Members {
		st := &state.Members[i]
		if st.Vote == cluster.NotMember {
			continue
		}
		present[st.RaftID] = true
		m := tl.members[st.RaftID]
		switch {
		case m == nil:
			m = &member{name: st.ID}
			if tl.members[st.RaftID] = m; founded && st.Disk != nil {
				m.heals = true
				tl.note(Info, st.ID, "%s is healing: it gets the data again", st.ID)
			} else if founded {
				tl.note(Info, st.ID, "%s joined as a %s", st.ID, st.Vote)
			}
		case m.vote != st.Vote:
			tl.note(Info, st.ID, "%s became a %s", st.ID, st.Vote)
		}
		if m.vote = st.Vote; m.heals && !m.healed && st.Disk != nil && st.Disk.Stage == cluster.StageHealed {
			m.healed = true
			tl.note(Relief, st.ID, "%s was healed", st.ID)
		}
		tl.noteMember(m, st, state.Writes)
	}
	if len(present) == 0 {
		return // raft is restarting, and the configuration is not known
	}
	for id, m := range tl.members {
		if present[id] {
			continue
		}
		delete(tl.members, id)
		if !slices.ContainsFunc(state.Members, func(st cluster.Status) bool {
			return st.ID == m.name && present[st.RaftID] && tl.members[st.RaftID].heals
		}) {
			tl.note(Info, m.name, "%s left the cluster", m.name)
		}
	}
}

func (tl *Timeline) noteMember(m *member, st *cluster.Status, writes bool) {
	was := m.silent
	if m.silent = st.Role == cluster.RoleUnreachable; m.silent {
		if !was && m.last.At != 0 {
			tl.note(Trouble, st.ID, "%s stopped answering", st.ID)
		}
		return
	}
	last, newBackup := m.last, st.LastBackup.After(tl.lastBackup())
	m.last = Report{At: tl.at, Status: *st}
	measured := st.Vitals != nil && last.Status.Vitals != nil
	switch {
	case measured && !st.Vitals.Activity.Started.Equal(last.Status.Vitals.Activity.Started):
		tl.note(Relief, st.ID, "%s was restarted", st.ID)
	case was && last.At != 0:
		tl.note(Relief, st.ID, "%s answers again", st.ID)
	case measured && st.Vitals.Activity.Merges > last.Status.Vitals.Activity.Merges && tl.at-m.merged >= mergeEvery.Milliseconds():
		m.merged = tl.at
		tl.note(Info, st.ID, "%s merged segments", st.ID)
	}
	if last.At != 0 && newBackup {
		node := cmp.Or(st.LastBackupNode, st.ID)
		tl.note(Info, node, "A backup through %s was verified", node)
	}
	tl.noteProblem(m, st, writes)
}

// lastBackup returns the time of the latest backup in the members' last reports.
func (tl *Timeline) lastBackup() (latest time.Time) {
	for _, m := range tl.members {
		if ended := m.last.Status.LastBackup; ended.After(latest) {
			latest = ended
		}
	}
	return latest
}

func (tl *Timeline) noteProblem(m *member, st *cluster.Status, writes bool) {
	if !writes && strings.HasPrefix(st.Problem, cluster.ErrNoLeader.Error()) || m.heals && st.Disk.Troubled() && st.Disk.Stage == cluster.StageCopying {
		return // the outage and the healing are events of their own
	}
	wasFull := m.full
	m.full = strings.Contains(st.Problem, "disk is full")
	switch begins, ends := m.lasts.look(tl.at, st.Problem != "" && !m.full); {
	case m.full && !wasFull:
		tl.note(Trouble, st.ID, "The disk of %s is full", st.ID)
	case wasFull && !m.full:
		tl.note(Relief, st.ID, "The disk of %s has room again", st.ID)
	case begins:
		tl.note(Trouble, st.ID, "%s is not ready: %s", st.ID, strings.TrimPrefix(st.Problem, "is impaired: "))
	case ends:
		tl.note(Relief, st.ID, "%s is ready again", st.ID)
	}
}

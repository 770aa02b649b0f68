package consul

import (
	"bytes"
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// session is a lease, as Consul shows it.
type session struct {
	ID string
	description
	LockDelay                 time.Duration
	Behavior                  string
	NodeChecks, ServiceChecks []string
	CreateIndex, ModifyIndex  uint64
}

// description is what a client has said about its session.
type description struct{ Name, Node, TTL string }

// record is what a lease keeps for this package, as JSON.
type record struct {
	description
	// EndsWith names the node whose failure ends the session, if there is one.
	EndsWith string `json:",omitempty"`
}

// nodeCheck is Consul's check that a node is alive.
const nodeCheck = "serfHealth"

const (
	// graceFactor is how many times its TTL a session lasts; see the package comment.
	graceFactor      = 2
	minTTL           = time.Second
	maxTTL           = 24 * time.Hour // as in Consul
	defaultLockDelay = 15 * time.Second
	maxLockDelay     = 60 * time.Second
	maxSessionBytes  = 16 << 10 // of a request's body
)

func (r *request) createSession() {
	var s struct {
		description
		Behavior             string
		LockDelay            any
		Checks, NodeChecks   []string
		ServiceChecks        []json.RawMessage
		Namespace, Partition string
		// Some clients send a whole session. Consul ignores these fields too.
		ID                       string
		CreateIndex, ModifyIndex uint64
	}
	s.Checks, s.NodeChecks = []string{nodeCheck}, []string{nodeCheck}
	body, ok := r.Body(maxSessionBytes)
	if !ok {
		return
	}
	if len(bytes.TrimSpace(body)) > 0 {
		d := newDecoder(body)
		if err := jsonv2.UnmarshalDecode(d, &s); err != nil {
			r.fail(http.StatusBadRequest, "Request decode failed: %.200v", err)
			return
		}
		if !r.isWhole(d) || !r.checkTenants(s.Namespace, s.Partition) {
			return
		}
	}
	ttl, err := time.ParseDuration(cmp.Or(s.TTL, "0s"))
	delay, delayOK := parseLockDelay(s.LockDelay)
	switch behavior := cmp.Or(s.Behavior, "release"); {
	case err != nil || ttl != 0 && (ttl < minTTL || ttl > maxTTL):
		r.fail(http.StatusBadRequest, "Invalid Session TTL %.40q, must be between %v and %v, with its unit", s.TTL, minTTL, maxTTL)
	case !delayOK:
		r.fail(http.StatusBadRequest, "Invalid LockDelay: give a time that is not negative, such as \"15s\"")
	case behavior != "release" && behavior != "delete":
		r.fail(http.StatusBadRequest, "Invalid Behavior setting %.40q: give release or delete", behavior)
	case len(s.ServiceChecks) > 0 || slices.ContainsFunc(slices.Concat(s.Checks, s.NodeChecks), func(c string) bool { return c != nodeCheck }):
		r.fail(http.StatusNotImplemented, "raftcask has no health checks but serfHealth, so no other can end a session: give the session a TTL instead")
	default:
		s.Node = cmp.Or(s.Node, r.cfg.Node)
		stored := record{description: s.description}
		checksNode := len(s.Checks) > 0 && len(s.NodeChecks) > 0 // in Consul, either list can switch it off
		if ttl == 0 && checksNode {
			stored.EndsWith = r.cfg.Node
		}
		text, _ := json.Marshal(stored) // strings never fail
		if id, ok := r.run(web.Args("CONSUL", "GRANT", millis(graceFactor*ttl), millis(delay), behavior, string(text))...); ok {
			r.send(http.StatusOK, struct{ ID string }{string(id.Bytes())})
		}
	}
}

// parseLockDelay reads a LockDelay as Consul does: a small number means seconds, a larger one
// nanoseconds, and a delay above the limit means the limit.
func parseLockDelay(given any) (delay time.Duration, ok bool) {
	switch given := given.(type) {
	case nil:
		return defaultLockDelay, true
	case string:
		delay, err := time.ParseDuration(given)
		return min(delay, maxLockDelay), err == nil && delay >= 0
	case float64:
		if given < 1000 {
			given *= float64(time.Second)
		}
		return time.Duration(min(given, float64(maxLockDelay))), given >= 0
	}
	return 0, false
}

func (r *request) needSession() (ok bool) {
	return r.rest != "" || r.fail(http.StatusBadRequest, "Missing session")
}

// changeLease runs a subcommand of LEASE. These may be repeated, so an unknown outcome gets the
// status after which clients do that.
func (r *request) changeLease(verb string) (ok bool) {
	if !r.needSession() {
		return false
	}
	switch reply := r.Do(r.mode, web.Args("LEASE", verb, r.rest)...); {
	case !reply.IsErr(), reply.Cause() == refusal.NoLease:
		return true
	case reply.Outcome() == command.OutcomeUnknown:
		return r.fail(http.StatusInternalServerError, "%s", reply.Text())
	default:
		return r.refuse(&reply)
	}
}

func (r *request) destroySession() {
	if r.changeLease("REVOKE") {
		r.send(http.StatusOK, true)
	}
}

func (r *request) renewSession() {
	// The mode is never stale, because a lagging node could deny the session.
	r.mode = dispatch.RenewalMode(r.Client.LeaseTime(web.Args("LEASE", "RENEW", r.rest)) / graceFactor)
	r.mode.Renewal = true // also for the read that follows
	if !r.changeLease("RENEW") {
		return
	}
	switch sessions, v := r.readSessions(web.Args("CONSUL", "SESSION", r.rest)); {
	case v == nil:
	case len(sessions) == 0:
		r.fail(http.StatusNotFound, "Session id '%s' not found", r.rest)
	default:
		r.send(http.StatusOK, sessions)
	}
}

func (r *request) describeSession() {
	if r.needSession() {
		r.querySessions(func(session) bool { return false }, "SESSION", r.rest)
	}
}

func (r *request) listSessions() { r.querySessions(func(session) bool { return false }, "SESSIONS") }

func (r *request) listNodeSessions() {
	if r.rest == "" {
		r.fail(http.StatusBadRequest, "Missing node name")
		return
	}
	r.querySessions(func(s session) bool { return !strings.EqualFold(s.Node, r.rest) }, "SESSIONS")
}

// querySessions answers a query that may block until any session begins or ends.
func (r *request) querySessions(leaveOut func(session) bool, words ...string) {
	args := append(web.Args("CONSUL"), web.Args(words...)...)
	r.ask(args, func() *answer {
		sessions, v := r.readSessions(args)
		if v == nil {
			return nil
		}
		return r.jsonAnswer(v, 0, slices.DeleteFunc(sessions, leaveOut))
	})
}

// readSessions runs CONSUL SESSION or SESSIONS. If it returns no view, it has sent an error.
func (r *request) readSessions(args [][]byte) ([]session, *view) {
	reply, ok := r.read(args...)
	if !ok {
		return nil, nil
	}
	found := command.ParseConsulSessions(&reply)
	v := &view{scope: sessionScope, revision: found.Revision}
	if found.Index != 0 {
		v.add(sessionScope.name, found.Index)
	}
	sessions := []session{}
	for _, l := range found.Sessions {
		// The revision of a lease changes with each renewal, which is no change in Consul.
		s := session{ID: l.ID, LockDelay: l.LockDelay, Behavior: "delete", CreateIndex: max(found.Index, 1), ModifyIndex: max(found.Index, 1)}
		if l.Release {
			s.Behavior = "release"
		}
		var stored record
		if json.Unmarshal(l.Description, &stored) != nil { // a lease of LEASE GRANT
			stored.TTL = (l.TTL / graceFactor).String()
		}
		s.description = stored.description
		if stored.EndsWith != "" {
			s.NodeChecks = []string{nodeCheck}
		}
		sessions = append(sessions, s)
	}
	return sessions, v
}

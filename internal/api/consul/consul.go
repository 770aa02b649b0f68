// Package consul is the HTTP API: the keys, sessions and transactions of Consul's API, and the feed
// of changes. It parses requests and renders replies. The commands CONSUL, RANGE, CHANGES and LEASE
// do the work, so ACLs, forwarding and receipts apply as on the Redis port.
//
//	consul.Mount(router, cfg)
//
// # Decisions
//
//   - An API of our own would have no clients. That of etcd needs old revisions, and one revision
//     for each transaction, which would end the batching of writes.
//   - What Consul has and we lack is refused, also a parameter that we do not know. If "?cas" were
//     misspelled and ignored, the write would succeed wrongly. What Consul's clients send, and
//     what cannot change a result, is ignored.
//   - A request that was not applied gets status 500, as in Consul. Patroni and the Go client
//     repeat only those, and Patroni gives up its leadership after any other. So an unknown outcome
//     is 504.
//   - X-Consul-Index of a key is its ModifyIndex, because Patroni compares the two. That of a
//     prefix or a missing key comes from the log (index.go). Tombstones would make it exact in all
//     cases, but every DEL on the Redis port would pay for them.
//   - A session lasts twice its TTL, as in Consul. Patroni halves its TTL for that reason, and
//     could have two primaries otherwise. A session without a TTL ends with its node (failed.go).
//   - Consul redirects a path such as a//b to the cleaned one. We answer for the cleaned path at
//     once, because clients drop the method or the body at a redirect, or do not follow it.
package consul

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// Config describes the node.
type Config struct {
	Node          string // its name
	MaxValueBytes int
	// Members returns the peer addresses of the leader, or "", and of all members, as this node
	// knows them.
	Members func() (leader string, peers []string)
	// Feed returns the feed of the node's log.
	Feed func() *feed.Feed
	// Ready is the check of /readyz.
	Ready func(context.Context) error
}

// route is one method on one path. A path that ends in a slash is followed by a key or an id.
type route struct {
	method, path string
	params       string // those that it accepts besides commonParams
	answer       func(*request)
}

// commonParams are accepted everywhere, because clients add them to every request.
const commonParams = "consistent dc index max_stale ns partition pretty stale token wait"

// idleParams change nothing in Consul's keys and sessions either, or only the way of a request in
// its network. Its clients have one set of options for all requests. "_" defeats caches.
const idleParams = "_ cached connect filter global hash leader local-only merge-central-config near node-meta peer relay-factor sameness-group"

// otherMethods has the parameters of /v1/kv that mean nothing to a method. A condition is never
// among those of a write.
var otherMethods = map[string]string{
	http.MethodGet:    "acquire cas flags release",
	http.MethodPut:    "keys raw recurse separator",
	http.MethodDelete: "flags keys raw separator",
}

// switches count by their presence, whatever their values.
const switches = "consistent keys pretty raw stale"

// aliases are other names that Consul has for a parameter.
var aliases = map[string]string{
	"datacenter": "dc", "namespace": "ns", "ap": "partition",
	"seperator": "separator", //nolint:misspell // Consul still takes its first spelling
}

var routes = []route{
	{http.MethodGet, "/v1/kv/", "keys raw recurse separator", (*request).getKeys},
	{http.MethodPut, "/v1/kv/", "acquire cas flags release", (*request).putKey},
	{http.MethodDelete, "/v1/kv/", "cas recurse", (*request).deleteKeys},
	{http.MethodPut, "/v1/txn", "", (*request).transact},
	{http.MethodPut, "/v1/session/create", "", (*request).createSession},
	{http.MethodPut, "/v1/session/renew/", "", (*request).renewSession},
	{http.MethodPut, "/v1/session/destroy/", "", (*request).destroySession},
	{http.MethodGet, "/v1/session/info/", "", (*request).describeSession},
	{http.MethodGet, "/v1/session/node/", "", (*request).listNodeSessions},
	{http.MethodGet, "/v1/session/list", "", (*request).listSessions},
	{http.MethodGet, leaderPath, "", (*request).leader},
	{http.MethodGet, peersPath, "", (*request).peers},
	{http.MethodGet, "/v1/agent/self", "", (*request).describeAgent},
	{http.MethodGet, "/v1/changes/", "after novalues", (*request).changes},
	{http.MethodGet, "/v1/openapi.json", "", func(r *request) { r.Send(http.StatusOK, "application/json", openAPI) }},
}

//go:embed openapi.json
var openAPI []byte

// Mount adds the API to a router.
func Mount(rt *web.Router, cfg Config) {
	known, reads := new(indexes), new(sharedReads)
	handle := func(v *web.Request) {
		r := &request{Request: v, cfg: &cfg, known: known, reads: reads}
		if route := r.route(); route != nil && r.parse(route) {
			route.answer(r)
		}
	}
	rt.Handle("/v1/", handle)
	rt.HandleOr(leaderPath, handle, cfg.statusWithoutLogin)
	rt.HandleOr(peersPath, handle, cfg.statusWithoutLogin)
}

// request is a request that has a route. Its methods that return false have sent the answer.
type request struct {
	*web.Request
	cfg   *Config
	known *indexes
	reads *sharedReads
	rest  string // of the path, after that of the route
	query url.Values

	mode  dispatch.Mode
	index uint64        // a blocking query waits for a change after it; 0: the query does not block
	wait  time.Duration // for how long

	maxAge time.Duration // of the data of a stale read; 0: any
	age    time.Duration // of the data of the last read

	ran     [][]byte       // the last command of run
	refusal *command.Reply // that the client has got
}

// route finds the route of the request. If there is none, it sends the answer.
func (r *request) route() *route {
	method, path := r.R.Method, cleanPath(r.R.URL)
	if method == http.MethodHead {
		method = http.MethodGet
	}
	var allowed []string
	for i := range routes {
		rest, found := strings.CutPrefix(path, routes[i].path)
		switch {
		case path+"/" == routes[i].path:
			rest = ""
		case !found || rest != "" && !strings.HasSuffix(routes[i].path, "/"):
			continue
		}
		if routes[i].method == method {
			r.rest = rest
			return &routes[i]
		}
		allowed = append(allowed, routes[i].method)
	}
	if allowed != nil {
		r.W.Header().Set("Allow", strings.Join(allowed, ", "))
		r.fail(http.StatusMethodNotAllowed, "method %.20s not allowed: use %s", method, strings.Join(allowed, " or "))
		return nil
	}
	// Not 404: clients take that for an empty list of services or checks.
	r.fail(http.StatusNotImplemented, "raftcask does not have %.100q. Of Consul's API it has /v1/kv, /v1/txn, /v1/session, /v1/status "+
		"and /v1/agent/self, and no catalog, services, health checks, events or ACL tokens", path)
	return nil
}

// cleanPath returns the path without doubled slashes and the segments "." and "..". A slash at its
// end stays. So do escaped slashes and dots, by which a client can name any key.
func cleanPath(u *url.URL) string {
	escaped := u.EscapedPath()
	cleaned := path.Clean(escaped)
	if strings.HasSuffix(escaped, "/") && cleaned != "/" {
		cleaned += "/"
	}
	unescaped, _ := url.PathUnescape(cleaned) // EscapedPath has only valid escapes
	return unescaped
}

const (
	defaultWait = 5 * time.Minute // as in Consul
	maxWait     = 10 * time.Minute
	// holderWait limits the hold of the consistent reads with which Consul's lock and semaphore watch
	// their keys. Their default session can end 22.5 s after its node was cut off. Before that, the
	// holder must have seen this read fail, and three more at intervals of up to 2 s.
	holderWait = 12 * time.Second
	// datacenter is Consul's default, which some clients send although nobody has configured it.
	datacenter = "dc1"
)

// parse reads the parameters that all routes share.
func (r *request) parse(route *route) (ok bool) {
	var err error
	if r.query, err = url.ParseQuery(r.R.URL.RawQuery); err != nil {
		return r.fail(http.StatusBadRequest, "the query cannot be read: %.200v", err)
	}
	for alias, name := range aliases {
		if r.query.Has(alias) {
			r.query[name] = append(r.query[name], r.query[alias]...)
			r.query.Del(alias)
		}
	}
	for name, values := range r.query {
		switch {
		case hasWord(idleParams, name), route.path == "/v1/kv/" && hasWord(otherMethods[route.method], name):
		case !hasWord(commonParams, name) && !hasWord(route.params, name):
			return r.fail(http.StatusBadRequest, "%s %s has no parameter %.40q", route.method, route.path, name)
		case !hasWord(switches, name) && slices.ContainsFunc(values, func(v string) bool { return v != values[0] }):
			return r.fail(http.StatusBadRequest, "the parameter %s has several values", name)
		}
	}
	if dc := r.query.Get("dc"); dc != "" && !strings.EqualFold(dc, datacenter) {
		return r.fail(http.StatusBadRequest, "raftcask has no datacenters: leave out dc, or give %s", datacenter)
	}
	if !r.checkTenants(r.query.Get("ns"), r.query.Get("partition"), r.R.Header.Get("X-Consul-Namespace"), r.R.Header.Get("X-Consul-Partition")) {
		return false
	}
	return r.parseRead()
}

// parseRead reads how fresh an answer must be, and how long a query may block.
func (r *request) parseRead() (ok bool) {
	var err error
	if text := r.query.Get("max_stale"); text != "" {
		if r.maxAge, err = time.ParseDuration(text); err != nil {
			return r.fail(http.StatusBadRequest, "Invalid max_stale value %.40q: give a number with its unit, such as 5s", text)
		}
	}
	if r.query.Has("stale") || r.maxAge > 0 {
		if r.query.Has("consistent") {
			return r.fail(http.StatusBadRequest, "Cannot specify ?stale with ?consistent, conflicting semantics.")
		}
		r.mode = dispatch.Mode{Stale: true, MaxAge: -1}
	}
	if r.query.Has("consistent") {
		r.Client.OutageWait = holderWait
	}
	if r.query.Get("index") != "" {
		if r.index, ok = r.number("index"); !ok {
			return false
		}
	}
	if text := r.query.Get("wait"); text != "" {
		if r.wait, err = time.ParseDuration(text); err != nil || r.wait < 0 {
			return r.fail(http.StatusBadRequest, "Invalid wait time %.40q: give a number with its unit, such as 30s", text)
		}
		r.wait = min(r.wait, maxWait)
	}
	return true
}

func hasWord(list, word string) bool {
	for w := range strings.FieldsSeq(list) {
		if w == word {
			return true
		}
	}
	return false
}

// checkTenants refuses namespaces and partitions, because their keys would not be kept apart.
func (r *request) checkTenants(names ...string) (ok bool) {
	for _, name := range names {
		if name != "" && !strings.EqualFold(name, "default") {
			return r.fail(http.StatusBadRequest, "raftcask has no namespaces or partitions, so it has none named %.40q: use a prefix, and a user for it", name)
		}
	}
	return true
}

// number returns a parameter, or 0 if the request lacks it.
func (r *request) number(name string) (n uint64, ok bool) {
	if !r.query.Has(name) {
		return 0, true
	}
	n, err := strconv.ParseUint(r.query.Get(name), 10, 64)
	if err != nil {
		return 0, r.fail(http.StatusBadRequest, "Invalid %s %.40q: it must be a whole number from 0 to 2^64-1", name, r.query.Get(name))
	}
	return n, true
}

// fail sends an error, and returns false.
func (r *request) fail(status int, format string, a ...any) (ok bool) {
	r.Text(status, fmt.Sprintf(format, a...))
	return false
}

// sleep returns false if the client may have gone, or if the node stops.
func (r *request) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.Client.Context().Done():
	case <-r.Closing():
	}
	return false
}

// run runs a command, and sends an error to the client. The dispatcher holds the command while the
// cluster has no leader. Consul does the same, so its clients expect to notice nothing of an election.
func (r *request) run(args ...[]byte) (reply command.Reply, ok bool) {
	reply, ok = r.try(args...)
	return reply, r.sendIfError(&reply, ok)
}

// try is run, but leaves an error to the caller.
func (r *request) try(args ...[]byte) (reply command.Reply, ok bool) {
	r.ran, reply = args, r.Do(r.mode, args...)
	return reply, !reply.IsErr() && r.Hold(dispatch.Footprint(&reply))
}

// sendIfError sends a reply if it is an error, and returns ok.
func (r *request) sendIfError(reply *command.Reply, ok bool) bool {
	if reply.IsErr() {
		r.refuse(reply)
	}
	return ok
}

// refuse sends an error reply, and returns false.
func (r *request) refuse(reply *command.Reply) (ok bool) {
	r.refusal = reply
	switch text := reply.Text(); {
	case reply.Outcome() == command.OutcomeNoLeader:
		r.Text(http.StatusInternalServerError, "No cluster leader: "+text)
	case command.IsNotApplied(reply):
		r.Text(http.StatusInternalServerError, text)
	case reply.Cause() == refusal.TooLarge:
		r.Text(http.StatusRequestEntityTooLarge, text)
	default:
		r.Refuse(reply)
	}
	return false
}

const (
	// staleAge is the age from which a node does not claim to know a leader.
	staleAge = 2 * time.Second
	// markTime is enough for a node to learn how old its data is, which it does only on demand.
	markTime = 20 * time.Millisecond
	// unknownAge is reported by a node that has not reached a leader since it started.
	unknownAge = 24 * time.Hour
)

// read is run for a command that reads. It tells the client how old the data may be.
func (r *request) read(args ...[]byte) (reply command.Reply, ok bool) {
	reply, ok = r.tryRead(args...)
	return reply, r.sendIfError(&reply, ok)
}

// tryRead is read, but leaves an error to the caller.
func (r *request) tryRead(args ...[]byte) (reply command.Reply, ok bool) {
	var age time.Duration
	for attempt := range 2 {
		if reply, ok = r.try(args...); !ok || !r.mode.Stale {
			break
		}
		var known bool
		if age, known = r.Client.Age(); !known {
			age = unknownAge
		}
		if age < staleAge || attempt > 0 || !r.sleep(markTime) {
			break
		}
	}
	if ok && r.maxAge > 0 && age > r.maxAge {
		r.mode, age = dispatch.Mode{}, 0
		reply, ok = r.try(args...)
	}
	if ok {
		r.setAge(age)
	}
	return reply, ok
}

func (r *request) setAge(age time.Duration) {
	r.age = age
	r.setHeader("X-Consul-KnownLeader", strconv.FormatBool(age < staleAge))
	r.setHeader("X-Consul-LastContact", strconv.FormatInt(age.Milliseconds(), 10))
}

// setIndex never sends 0, with which the client's next query would not block.
func (r *request) setIndex(index uint64) {
	r.setHeader("X-Consul-Index", strconv.FormatUint(max(index, 1), 10))
}

func (r *request) setHeader(name, value string) { r.W.Header().Set(name, value) }

// send answers with JSON.
func (r *request) send(status int, value any) {
	r.Send(status, jsonType, encodeJSON(value, r.query.Has("pretty")))
}

const jsonType = "application/json"

// encodeJSON is for values of strings and numbers, which never fail.
func encodeJSON(value any, pretty bool) []byte {
	if pretty {
		text, _ := json.MarshalIndent(value, "", indent)
		return append(text, '\n')
	}
	text, _ := json.Marshal(value)
	return text
}

const indent = "    "

// jsonAnswer returns an answer that shows a value.
func (r *request) jsonAnswer(v *view, leftOut int, value any) *answer {
	pretty := r.query.Has("pretty")
	return newAnswer(v, leftOut, func() *web.Shared {
		return &web.Shared{Status: http.StatusOK, ContentType: jsonType, Body: encodeJSON(value, pretty)}
	})
}

// textAnswer returns an answer that is a sentence, or has no body.
func textAnswer(v *view, leftOut, status int, text string) *answer {
	return newAnswer(v, leftOut, func() *web.Shared {
		return &web.Shared{Status: status, ContentType: "text/plain; charset=utf-8", Body: []byte(text)}
	})
}

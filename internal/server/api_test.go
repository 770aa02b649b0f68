package server

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// api is a client of the HTTP API of a cluster of one node.
type api struct {
	t     testing.TB
	s     *Server
	web   *nethttp.Client
	token string
}

func startAPI(t testing.TB) *api {
	t.Helper()
	a := &api{t: t, s: startPorts(t, Config{})}
	a.web = &nethttp.Client{Transport: &nethttp.Transport{MaxIdleConnsPerHost: 16}}
	t.Cleanup(a.web.CloseIdleConnections)
	a.until("the feature level", func() bool { return a.do("GET /v1/kv/?keys", "").status == nethttp.StatusOK })
	return a
}

func (a *api) until(what string, holds func() bool) {
	a.t.Helper()
	for deadline := time.Now().Add(time.Minute); !holds(); time.Sleep(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			a.t.Fatalf("waited in vain for %s", what)
		}
	}
}

type answer struct {
	status int
	header nethttp.Header
	body   string
}

func (r answer) index() string { return r.header.Get("X-Consul-Index") }

// open sends a request such as "GET /v1/kv/k".
func (a *api) open(line, body string, headers ...string) (*nethttp.Response, error) {
	method, path, _ := strings.Cut(line, " ")
	r, err := nethttp.NewRequest(method, "http://"+a.s.http.Addr().String()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("X-Consul-Token", a.token)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	return a.web.Do(r)
}

func (a *api) do(line, body string) answer {
	response, err := a.open(line, body)
	if err != nil {
		return answer{body: err.Error()}
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return answer{body: err.Error()}
	}
	return answer{response.StatusCode, response.Header, string(text)}
}

// check compares status and body with want, in which … stands for any text.
func (a *api) check(about string, got answer, want string) answer {
	a.t.Helper()
	pattern := "(?s)^" + strings.ReplaceAll(regexp.QuoteMeta(want), "…", ".*") + "$"
	if text := fmt.Sprint(got.status, " ", got.body); !regexp.MustCompile(pattern).MatchString(text) {
		a.t.Errorf("%.200s:\n got %.500s\nwant %s", about, text, want)
	}
	return got
}

func (a *api) want(line, body, want string) answer {
	a.t.Helper()
	return a.check(line+" "+body, a.do(line, body), want)
}

// blocked sends a request, and returns when it waits. The result returns the answer.
func (a *api) blocked(line string) func(want string) answer {
	a.t.Helper()
	before, done := a.s.dispatcher.Blocked(), make(chan answer, 1)
	go func() { done <- a.do(line, "") }()
	a.until(line+" to wait", func() bool { return a.s.dispatcher.Blocked() > before || len(done) > 0 })
	if len(done) > 0 {
		a.t.Errorf("%s has not waited", line)
	}
	return func(want string) answer {
		a.t.Helper()
		return a.check(line, <-done, want)
	}
}

// redis runs a command as a client of the Redis port would.
func (a *api) redis(words ...string) command.Reply {
	a.t.Helper()
	c := a.s.dispatcher.NewClient(a.t.Context(), dispatch.Origin{Addr: &net.TCPAddr{}, Local: true})
	defer c.Close()
	reply := c.Do(dispatch.Mode{}, web.Args(words...))
	if reply.IsErr() {
		a.t.Fatalf("%q: %s", words, reply.Text())
	}
	return reply
}

func (a *api) session(body string) string {
	a.t.Helper()
	return strings.Split(a.want("PUT /v1/session/create", body, `200 {"ID":"…"}`).body+`"""`, `"`)[3]
}

func txn(ops ...string) string { return `[{"KV":{` + strings.Join(ops, `}},{"KV":{`) + `}}]` }

func TestHTTPAPI(t *testing.T) {
	node := startAPI(t)
	for _, test := range []struct {
		name string
		run  func(*api)
	}{
		{"KeysAreThoseOfTheRedisPort", keysAreThoseOfTheRedisPort},
		{"WrongRequestsWriteNothing", wrongRequestsWriteNothing},
		{"CollectionIsNoEmptyString", collectionIsNoEmptyString},
		{"SessionsHoldLocks", sessionsHoldLocks},
		{"TransactionIsAllOrNothing", transactionIsAllOrNothing},
		{"IndexOfATransactionLosesNoUpdate", indexOfATransactionLosesNoUpdate},
		{"ListIsOneSnapshot", listIsOneSnapshot},
		{"QueriesBlockUntilTheirKeysChange", queriesBlockUntilTheirKeysChange},
		{"ChangesComeAsJSONAndAsEvents", changesComeAsJSONAndAsEvents},
		{"IndexesFollowOnlyTheirKeys", indexesFollowOnlyTheirKeys},
		{"IndexOfSessionsNeverGoesBack", indexOfSessionsNeverGoesBack},
		{"WhatCannotChangeAResultIsAccepted", whatCannotChangeAResultIsAccepted},
		{"ClientThatHalfClosesIsAnswered", clientThatHalfClosesIsAnswered},
		{"ClientThatSendsTooMuchReadsWhy", clientThatSendsTooMuchReadsWhy},
		{"ACLsHold", aclsHold},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := *node
			a.t = t
			// A client that leaves late would hide the next one from api.blocked.
			a.until("earlier clients to leave", func() bool { return a.s.dispatcher.Blocked() == 0 })
			a.redis("FLUSHALL")
			test.run(&a)
		})
	}
}

func keysAreThoseOfTheRedisPort(a *api) {
	missing := a.want("GET /v1/kv/app/a", "", "404 ")
	if missing.index() == "" || missing.header.Get("X-Consul-LastContact") != "0" || missing.header.Get("X-Consul-KnownLeader") != "true" {
		a.t.Errorf("headers of a missing key: %v", missing.header)
	}
	a.redis("SET", "app/a", "<script>")
	revision := fmt.Sprint(a.redis("GETREV", "app/a").Elems()[1].Int())
	got := a.want("GET /v1/kv/app/a", "", `200 [{"LockIndex":0,"Key":"app/a","Flags":0,"Value":"PHNjcmlwdD4=","CreateIndex":`+revision+`,"ModifyIndex":`+revision+`}]`)
	raw := a.want("GET /v1/kv/app/a?raw&stale", "", "200 <script>")
	if h := raw.header; got.index() != revision || h.Get("Content-Type") != "text/plain" || h.Get("X-Content-Type-Options") != "nosniff" ||
		!strings.Contains(h.Get("Content-Security-Policy"), "sandbox") {
		a.t.Errorf("index %s of revision %s; headers of a raw value: %v", got.index(), revision, h)
	}

	a.want("PUT /v1/kv/app/a?cas=0", "no", "200 false")
	a.want("PUT /v1/kv/app/a?cas="+revision+"&flags=18446744073709551615", "", "200 true")
	a.want("PUT /v1/kv/app/a?cas="+revision, "no", "200 false")
	a.want("DELETE /v1/kv/app/a?cas="+revision, "", "200 false")
	a.want("PUT /v1/kv/app/%2F%2E%2E/b%3F?cas=0", "\x00\xff", "200 true")
	a.want("PUT /v1/kv/app/%FF", "v", "200 true")
	if value := a.redis("GET", "app//../b?").Bytes(); string(value) != "\x00\xff" {
		a.t.Errorf("GET: %q", value)
	}
	a.want("GET /v1/kv/app/%FF?raw", "", "200 v")
	list := a.want("GET /v1/kv/?recurse", "", `200 [{"LockIndex":0,"Key":"app//../b?","Flags":0,"Value":"AP8=",…"Key":"app/a","Flags":18446744073709551615,"Value":null,…}]`)
	if n := list.header.Get("X-Raftcask-Left-Out"); n != "1" {
		a.t.Errorf("%q keys are left out", n)
	}
	a.want("GET /v1/kv/app/?keys&separator=/", "", `200 ["app//","app/a"]`)
	a.want("DELETE /v1/kv/app/?recurse", "", "200 true")
	a.want("GET /v1/kv/app/?recurse", "", "404 ")
	a.want("GET /v1/kv/app/?keys", "", "404 ")
	a.want("DELETE /v1/kv/app/a?cas=7", "", "200 true")
	a.redis("SET", "app/a", "")
	a.want("GET /v1/kv/app/a", "", `200 …"Flags":0,…`)
	a.want("GET /v1/status/leader", "", `200 "`+a.s.peer.Addr().String()+`"`)
	a.want("GET /v1/status/peers", "", `200 ["`+a.s.peer.Addr().String()+`"]`)
}

func wrongRequestsWriteNothing(a *api) {
	a.redis("SET", "k", "kept")
	set := `"Verb":"set","Key":"k"`
	for _, test := range [][3]string{
		{"PUT /v1/kv/k?cass=1", "", `400 …no parameter "cass"`},
		{"PUT /v1/kv/k?index=1", "", "400 index is no condition…"},
		{"DELETE /v1/kv/k?index=1", "", "400 index is no condition…"},
		{"PUT /v1/kv/k?cas=%zz", "", "400 the query cannot be read…"},
		{"PUT /v1/kv/k?cas=", "", "400 Invalid cas…"},
		{"PUT /v1/kv/k?cas=0&cas=1", "", "400 …several values"},
		{"PUT /v1/kv/k?cas=18446744073709551615", "", "200 false"},
		{"PUT /v1/kv/k?flags=-1", "", "400 Invalid flags…"},
		{"PUT /v1/kv/k?cas=0&acquire=s", "", "400 Conflicting flags…"},
		{"PUT /v1/kv/k?acquire=", "", `500 invalid session ""`},
		{"PUT /v1/kv/k?release=", "", "200 false"},
		{"PUT /v1/kv/k?ns=team", "", "400 …no namespaces…"},
		{"PUT /v1/kv/k?dc=eu", "", "400 …no datacenters…"},
		{"PUT /v1/kv/", "", "400 Missing key name"},
		{"PUT /v1/kv/%00raftcask:users", "", "400 …reserved"},
		{"GET /v1/kv/%00raftcask:L%23", "", "400 …reserved"},
		{"POST /v1/kv/k", "", "405 …"},
		{"DELETE /v1/kv/?recurse", "", "400 …FLUSHDB…"},
		{"DELETE /v1/kv/k?recurse=false", "", "400 recurse has no value…"},
		{"GET /v1/kv/k?index=1&wait=5", "", "400 Invalid wait…"},
		{"GET /v1/kv/k?stale&consistent", "", "400 …"},
		{"GET /v1/catalog/services", "", "501 …no catalog…"},
		{"GET /v1/kvk", "", "501 …"},
		{"PUT /v1/txn", "{}", "400 …a list…"},
		{"PUT /v1/txn", txn(set) + "x", "400 …text follows…"},
		{"PUT /v1/txn", strings.TrimSuffix(txn(set), "]"), "400 Failed to parse…"},
		{"PUT /v1/txn", txn(set, set+`,"Value":"not base64"`), "400 …operation 1…"},
		{"PUT /v1/txn", txn(set + `,"Indx":3`), `400 …"Indx"…`},
		{"PUT /v1/txn", txn(set + `,"Index":3,"index":0`), `400 …duplicate…"index"…`},
		{"PUT /v1/txn", txn(set, `"Verb":"put","Key":"k"`), "400 …no verb 'put'"},
		{"PUT /v1/txn", txn(set, `"Verb":"set","Key":"`+"\xff"+`"`), "400 …UTF-8…"},
		{"PUT /v1/txn", txn(`"Verb":"set","Key":"k\ud800"`), "400 …surrogate pair…"},
		{"PUT /v1/txn", `[{"KV":{"Verb":"check-not-exists","Key":"k"},"KV":{` + set + `}}]`, `400 …duplicate…"KV"…`},
		{"PUT /v1/txn", `[{"Service":{"Verb":"set"}}]`, "501 …no catalog…"},
		{"PUT /v1/txn", txn(strings.Fields(strings.Repeat(set+" ", 129))...), "413 …too large…"},
		{"PUT /v1/txn", txn(set, `"Verb":"set","Flags":1,"Key":"`+strings.Repeat("k", command.MaxKeyBytes)+`"`), "400 …a key with flags…"},
		{"PUT /v1/session/create", `{"TTL":"30"}`, "400 Invalid Session TTL…"},
		{"PUT /v1/session/create", `{"Checks":["service:web"]}`, "501 …no health checks…"},
		{"PUT /v1/session/create", `{"Behavior":"keep"}`, "400 Invalid Behavior…"},
		{"PUT /v1/session/create", strings.Repeat(" ", 17<<10), "413 …too large…"},
		{"PUT /v1/session/renew/x", "", "400 …not the id…"},
		{"GET /v1/changes/?after=yesterday", "", "400 …"},
	} {
		a.want(test[0], test[1], test[2])
	}
	a.want("GET /v1/kv/?keys", "", `200 ["k"]`)
	a.want("GET /v1/kv/k?raw", "", "200 kept")
	a.want("GET /v1/session/list", "", "200 []")
}

func collectionIsNoEmptyString(a *api) {
	a.redis("HSET", "c/hash", "field", "value")
	a.redis("SET", "c/text", "v")
	a.want("GET /v1/kv/c/hash?raw", "", "409 WRONGTYPE the key holds a hash…")
	a.want("PUT /v1/txn", txn(`"Verb":"get","Key":"c/hash"`), "409 …holds a hash…")
	a.want("GET /v1/kv/c/?keys", "", `200 ["c/hash","c/text"]`)
	a.want("GET /v1/kv/c/?recurse", "", `200 [{"LockIndex":0,"Key":"c/text",…`)
	a.want("PUT /v1/kv/c/hash?cas=0", "v", "200 false")
	a.want("PUT /v1/kv/c/hash", "v", "200 true")
	a.want("GET /v1/kv/c/hash?raw", "", "200 v")
}

func sessionsHoldLocks(a *api) {
	first, second := a.session(`{"name":"first","ttl":"30s","Checks":["serfHealth"]}`), a.session(`{"Node":"n9","Behavior":"delete","LockDelay":"0s"}`)
	if ttl := a.redis("LEASE", "INFO", first).Elems()[3].Int(); ttl != 60_000 {
		a.t.Errorf("a session of 30 s lasts %d ms", ttl)
	}
	a.want("PUT /v1/session/renew/"+first, "", `200 [{"ID":"`+first+`","Name":"first","Node":"`+a.s.cfg.ID+`","TTL":"30s","LockDelay":15000000000,"Behavior":"release",…}]`)
	listed := a.want("GET /v1/session/node/n9", "", `200 [{"ID":"`+second+`","Name":"","Node":"n9","TTL":"","LockDelay":0,"Behavior":"delete",…}]`)

	a.want("PUT /v1/kv/lock?acquire="+first, "1", "200 true")
	a.want("PUT /v1/kv/lock?acquire="+second, "2", "200 false")
	a.want("PUT /v1/kv/lock?release="+second, "2", "200 false")
	a.want("PUT /v1/kv/lock?acquire="+first, "1", "200 true")
	a.want("PUT /v1/kv/lock", "1", "200 true")
	a.want("GET /v1/kv/lock", "", `200 [{"LockIndex":1,…"Session":"`+first+`"…`)
	a.want("PUT /v1/kv/lock?release="+first, "", "200 true")
	a.want("PUT /v1/kv/lock?acquire="+second, "2", "200 true")
	held := a.want("GET /v1/kv/lock?recurse", "", `200 [{"LockIndex":2,…"Session":"`+second+`"…`)

	ended := make(chan answer)
	go func() { ended <- a.do("GET /v1/session/info/"+second+"?index="+listed.index(), "") }()
	deleted := a.blocked("GET /v1/kv/lock?index=" + held.index())
	a.want("PUT /v1/session/destroy/"+second, "", "200 true")
	deleted("404 ")
	a.check("a blocking query for the session", <-ended, "200 []")
	a.want("PUT /v1/session/destroy/"+second, "", "200 true")
	a.want("PUT /v1/session/renew/"+second, "", "404 Session id…")
	a.want("PUT /v1/kv/lock?acquire="+second, "", "500 invalid session…")

	a.want("PUT /v1/kv/lock?acquire="+first, "1", "200 true")
	released := a.blocked("GET /v1/kv/lock?index=" + a.do("GET /v1/kv/lock", "").index())
	a.want("PUT /v1/session/destroy/"+first, "", "200 true")
	released(`200 …"Value":"MQ==","CreateIndex"…`)
	a.want("PUT /v1/txn", txn(`"Verb":"lock","Key":"lock","Session":"`+a.session("")+`"`), "409 …lock delay…")
}

func transactionIsAllOrNothing(a *api) {
	a.redis("MSET", "t/1", "a", "t/2", "b")
	id := a.session("")
	writes := []string{`"Verb":"delete-tree","Key":"t/"`, `"Verb":"lock","Key":"t/3","Value":"Yw==","Flags":3,"Session":"` + id + `"`}
	a.want("PUT /v1/txn", txn(writes[0], writes[1], `"Verb":"get","Key":"t/1"`), `409 {"Results":null,"Errors":[{"OpIndex":2,"What":"key \"t/1\" doesn't exist"}]}`)
	a.want("PUT /v1/txn?stale", txn(`"Verb":"get-or-empty","Key":"t/3"`, `"Verb":"check-not-exists","Key":"t"`, `"Verb":"get","Key":"t/2"`, `"Verb":"get-tree","Key":"t/"`),
		`200 {"Results":[{"KV":{"LockIndex":0,"Key":"t/3","Flags":0,"Value":null,"CreateIndex":0,…"t/2"…"t/1"…"t/2"…}}],"Errors":null}`)
	got := a.do("PUT /v1/txn", txn(writes[0], writes[1], `"Verb":"check-session","Key":"t/3","Session":"`+id+`"`, `"Verb":"get-tree","Key":"t/"`))
	index := a.do("GET /v1/kv/t/3", "").index()
	result := func(value string) string {
		return `{"KV":{"LockIndex":1,"Key":"t/3","Flags":3,"Value":` + value + `,"Session":"` + id + `","CreateIndex":` + index + `,"ModifyIndex":` + index + `}}`
	}
	a.check("the transaction", got, `200 {"Results":[`+result("null")+","+result("null")+","+result(`"Yw=="`)+`],"Errors":null}`)
	a.want("PUT /v1/txn", txn(`"Verb":"check-index","Key":"t/3","Index":`+index, `"Verb":"unlock","Key":"t/3","Session":"`+id+`"`), "200 …")
	a.want("PUT /v1/txn", txn(`"Verb":"delete-cas","Key":"t/3","Index":`+index), "409 …index is stale…")
}

// indexOfATransactionLosesNoUpdate: writes that share an entry share a revision, but only the last
// of them may build on it.
func indexOfATransactionLosesNoUpdate(a *api) {
	var writers sync.WaitGroup
	var owners sync.Map
	for w := range 16 {
		writers.Go(func() {
			for i := range 20 {
				var outcome struct {
					Results []struct{ KV struct{ ModifyIndex uint64 } }
				}
				got := a.do("PUT /v1/txn", txn(fmt.Sprintf(`"Verb":"set","Key":"k","Value":"%04d%04d"`, w, i)))
				if err := json.Unmarshal([]byte(got.body), &outcome); err != nil {
					a.t.Errorf("%d %s", got.status, got.body)
					return
				}
				if index := outcome.Results[0].KV.ModifyIndex; index != 1 {
					if _, taken := owners.Swap(index, w); taken {
						a.t.Errorf("two writes may both build on index %d", index)
					}
				}
			}
		})
	}
	writers.Wait()
}

// listIsOneSnapshot: a value comes with its own flags, and a list has no half transaction.
func listIsOneSnapshot(a *api) {
	var writer sync.WaitGroup
	var done atomic.Bool
	defer writer.Wait()
	writer.Go(func() {
		defer done.Store(true)
		for i := range 200 {
			value, _ := json.Marshal([]byte{byte(i % 3)}) // never fails
			set := fmt.Sprintf(`"Verb":"set","Flags":%d,"Value":%s,"Key":`, i%3, value)
			a.want("PUT /v1/txn", txn(set+`"m/a"`, set+`"m/b"`), "200 …")
		}
	})
	for i := 0; !done.Load(); i++ {
		var entries []struct {
			Flags byte
			Value []byte
		}
		got := a.do([]string{"GET /v1/kv/m/?recurse&stale", "GET /v1/kv/m/a?stale"}[i%2], "")
		if err := json.Unmarshal([]byte(cmp.Or(got.body, "[]")), &entries); err != nil {
			a.t.Fatalf("%d %s", got.status, got.body)
		}
		for _, e := range entries {
			if e.Flags != e.Value[0] || e.Flags != entries[0].Flags {
				a.t.Fatalf("not of one moment: %s", got.body)
			}
		}
	}
}

func queriesBlockUntilTheirKeysChange(a *api) {
	a.redis("MSET", "w/a", "1", "w/b", "1")
	key, list := a.do("GET /v1/kv/w/a", "").index(), a.do("GET /v1/kv/w/?recurse", "").index()
	changed, listed := a.blocked("GET /v1/kv/w/a?raw&index="+key), a.blocked("GET /v1/kv/w/?keys&index="+list)
	created := a.blocked("GET /v1/kv/w/c?raw&stale&index=" + a.do("GET /v1/kv/w/c", "").index())
	a.redis("SET", "other", "v")
	if got := a.want("GET /v1/kv/w/a?raw&wait=20ms&index="+key, "", "200 1"); got.index() != key {
		a.t.Errorf("the index of an unchanged key has gone from %s to %s", key, got.index())
	}
	a.redis("DEL", "w/b")
	listed(`200 ["w/a"]`)
	a.redis("MSET", "w/a", "2", "w/c", "3")
	changed("200 2")
	created("200 3")

	// A deletion between two queries ends the second one at once, and so does an index of the
	// future.
	list = a.do("GET /v1/kv/w/?recurse", "").index()
	a.redis("DEL", "w/c")
	a.want("GET /v1/kv/w/?keys&index="+list, "", `200 ["w/a"]`)
	a.want("GET /v1/kv/w/c?index="+list, "", "404 ")
	a.want("GET /v1/kv/w/?keys&index=18446744073709551615", "", `200 ["w/a"]`)
}

// events returns a function that reads the next server-sent event, or "" at the end.
func (a *api) events(path string, headers ...string) func() string {
	a.t.Helper()
	response, err := a.open("GET "+path, "", append(headers, "Accept", "text/event-stream")...)
	if err != nil || response.Header.Get("Content-Type") != "text/event-stream" {
		a.t.Fatalf("%v, %v", response, err)
	}
	a.t.Cleanup(func() { _ = response.Body.Close() }) // it was only read
	lines := bufio.NewScanner(response.Body)
	return func() (event string) {
		for lines.Scan() && lines.Text() != "" {
			event += lines.Text() + "\n"
		}
		return event
	}
}

func changesComeAsJSONAndAsEvents(a *api) {
	cursor := strings.Split(a.want("GET /v1/changes/c/", "", `200 {"cursor":"…","events":[]}`).body, `"`)[3]
	next, waiting := a.events("/v1/changes/c/"), a.blocked("GET /v1/changes/c/?wait=1m&novalues&after="+cursor)
	a.check("the first event", answer{body: next()}, "0 id: …\ndata: {…\"events\":[]}\n")
	a.redis("MSET", "c/text", "a\n\nb", "other", "v", "c/\xff", "\xff")
	waiting(`200 …"events":[{"kind":"set","key":"c/text","revision":…`)
	event := a.check("an event", answer{body: next()},
		"0 id: …\n"+`data: {…[{"kind":"set","key":"c/text","value":"a\n\nb","revision":…},{"kind":"set","key_base64":"Yy//","value_base64":"/w==","revision":…}]}`+"\n")
	a.redis("DEL", "c/text")
	resumed := a.events("/v1/changes/c/?after="+cursor, "Last-Event-ID", strings.Fields(event.body)[1])
	a.check("a resumed stream", answer{body: resumed()}, `0 …"events":[{"kind":"del","key":"c/text"…`)
}

func aclsHold(a *api) {
	a.redis("MSET", "app/k", "v", "conf/k", "v", "secret", "v")
	a.redis("ACL", "SETUSER", "app", "on", ">pw", "~app/*", "%R~conf/*", "%W~drop/*", "+@read", "+@write", "-@dangerous")
	others := a.session("")
	app := *a
	app.token = "app:pw"
	app.want("PUT /v1/txn", txn(`"Verb":"get","Key":"conf/k"`, `"Verb":"set","Key":"app/k"`, `"Verb":"set","Key":"drop/k"`), "200 …")
	for _, test := range [][2]string{
		{"GET /v1/kv/secret"}, {"GET /v1/kv/drop/k"}, {"GET /v1/kv/?keys"}, {"GET /v1/kv/app?recurse"}, {"GET /v1/changes/"},
		{"GET /v1/kv/?recurse&index=1"}, {"PUT /v1/kv/conf/k"}, {"DELETE /v1/kv/conf/k"}, {"DELETE /v1/kv/app/?recurse"},
		{"PUT /v1/txn", txn(`"Verb":"set","Key":"app/k"`, `"Verb":"get","Key":"secret"`)},
		{"PUT /v1/txn", txn(`"Verb":"get","Key":"app/k"`, `"Verb":"delete","Key":"conf/k"`)},
		{"PUT /v1/session/destroy/" + others}, {"PUT /v1/session/renew/" + others}, {"GET /v1/session/info/" + others},
	} {
		app.want(test[0], test[1], "403 Permission denied…")
	}
	app.want("GET /v1/session/list", "", "200 []")
	app.want("PUT /v1/session/renew/"+app.session(""), "", "200 …")

	// Requests that wait end with the rights, and show nothing of what comes after the password.
	waiting := app.blocked("GET /v1/kv/conf/k?index=" + app.do("GET /v1/kv/conf/k", "").index())
	a.redis("ACL", "SETUSER", "app", "resetkeys", "~app/*")
	a.redis("SET", "conf/k", "new")
	waiting("403 …")
	waiting = app.blocked("GET /v1/kv/app/k?index=" + app.do("GET /v1/kv/app/k", "").index())
	next := app.events("/v1/changes/app/")
	next()
	a.until("the stream to wait", func() bool { return a.s.dispatcher.Blocked() == 2 })
	a.redis("ACL", "SETUSER", "app", "resetpass", ">new")
	a.redis("SET", "app/k", "new")
	waiting("403 …")
	a.check("a stream", answer{body: next()}, "0 event: error\n…NOAUTH…")
}

// TestWaitingQueriesLeaveRoomForProbes: there are more of them than the port has room for probes,
// and none is closed for a newer one. They end when their clients leave.
func TestWaitingQueriesLeaveRoomForProbes(t *testing.T) {
	queries := 5000
	if testing.Short() {
		queries = 1100
	}
	a := startAPI(t)
	request := "GET /v1/kv/w/?keys&index=" + a.do("GET /v1/kv/w/?keys", "").index() + " HTTP/1.1\r\nHost: localhost\r\n\r\n"
	var conns []net.Conn
	for i := range queries {
		conn, err := net.Dial("tcp", a.s.http.Addr().String())
		if err == nil {
			defer func() { _ = conn.Close() }() //nolint:revive // they must all stay open
			_, err = io.WriteString(conn, request)
		}
		if err != nil {
			t.Fatal(err)
		}
		if conns = append(conns, conn); i%100 == 99 {
			a.until(strconv.Itoa(i+1)+" queries to wait", func() bool { return a.s.dispatcher.Blocked() == i+1 })
		}
	}
	a.web.CloseIdleConnections()
	a.want("GET /readyz", "", "200 ok\n")
	a.want("GET /metrics", "", "200 …")
	for _, conn := range conns[100:] {
		_ = conn.Close() // the node must notice
	}
	a.until("the queries to end", func() bool { return a.s.dispatcher.Blocked() == 100 })
	a.redis("SET", "w/k", "v")
	for _, conn := range conns[:100] {
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.Contains(line, " 200 ") {
			t.Fatalf("%q, %v", line, err)
		}
	}
	a.until("their memory to be given back", func() bool { return a.s.dispatcher.Counters().Memory == 0 })
}

// TestHealthCheckThatAcceptsHTMLGetsNoRedirect sends the header of Java's HttpURLConnection.
func TestHealthCheckThatAcceptsHTMLGetsNoRedirect(t *testing.T) {
	a := startAPI(t)
	response, err := a.open("GET /", "", "Accept", "text/html, image/gif, image/jpeg, */*; q=0.2")
	if err != nil {
		t.Fatal(err)
	}
	if _ = response.Body.Close(); response.StatusCode != nethttp.StatusOK || response.Request.URL.Path != "/" {
		t.Errorf("%s from %s", response.Status, response.Request.URL)
	}
}

func TestStoppingNodeEndsItsWaits(t *testing.T) {
	a := startAPI(t)
	waiting := a.blocked("GET /v1/kv/k?index=" + a.do("GET /v1/kv/k", "").index())
	next := a.events("/v1/changes/")
	next()
	if err := a.s.http.Close(); err != nil {
		t.Fatal(err)
	}
	waiting("404 ")
	a.check("a stream", answer{body: next()}, "0 event: error\n…TRYAGAIN…")
}

// TestAPIDemandsTheCertificateThatProbesLack also switches the API off.
func TestAPIDemandsTheCertificateThatProbesLack(t *testing.T) {
	company := newCompany(t)
	valid := company.issue("valid", time.Now().Add(time.Hour))
	pair, err := tls.LoadX509KeyPair(valid.cert, valid.key)
	if err != nil {
		t.Fatal(err)
	}
	files := ClientTLS{Cert: valid.cert, Key: valid.key, CA: company.ca}
	on, off := startPorts(t, Config{ClientTLS: files}), startPorts(t, Config{ClientTLS: files, HTTPAPI: "off"})
	for _, test := range []struct {
		s      *Server
		shown  []tls.Certificate
		path   string
		status int
	}{
		{on, nil, "/readyz", 200}, {on, nil, "/v1/agent/self", 403}, {on, []tls.Certificate{pair}, "/v1/agent/self", 200},
		{off, nil, "/readyz", 200}, {off, []tls.Certificate{pair}, "/v1/status/leader", 404}, {off, nil, "/ui/", 404},
	} {
		secure := &tls.Config{InsecureSkipVerify: true, Certificates: test.shown} //nolint:gosec // this test is not about the server's certificate
		web := nethttp.Client{Transport: &nethttp.Transport{TLSClientConfig: secure, DisableKeepAlives: true}}
		response, err := web.Get("https://" + test.s.http.Addr().String() + test.path)
		if err != nil {
			t.Fatal(err)
		}
		if _ = response.Body.Close(); response.StatusCode != test.status {
			t.Errorf("%s with %d certificates and --http-api %q: %s", test.path, len(test.shown), test.s.cfg.HTTPAPI, response.Status)
		}
	}
}

// FuzzHTTPAPI: no request causes a panic, or an outcome that is not certain.
func FuzzHTTPAPI(f *testing.F) {
	f.Add("PUT", "txn", "", txn(`"Verb":"cas","Key":"k","Value":"dg==","Index":0`, `"Verb":"get-tree"`))
	f.Add("PUT", "session/create", "pretty", `{"TTL":"10s","LockDelay":1e30}`)
	f.Add("GET", "kv/k", "keys&separator=/", "")
	d := startAPI(f).s.openRoutes()
	f.Fuzz(func(t *testing.T, method, path, query, body string) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // some queries wait
		defer cancel()
		r := httptest.NewRequestWithContext(ctx, nethttp.MethodGet, "http://localhost/", strings.NewReader(body))
		r.Method, r.URL.Path, r.URL.RawQuery, r.RemoteAddr = method, "/v1/"+path, query, "127.0.0.1:1"
		w := httptest.NewRecorder()
		if d.ServeHTTP(w, r); w.Code == nethttp.StatusGatewayTimeout && ctx.Err() == nil {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

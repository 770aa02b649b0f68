package server

// These tests hold what Consul's own tools rely on. TestHTTPAPI runs most of them.

import (
	"bufio"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"strconv"
	"strings"
	"testing"
)

func (a *api) number(r answer) uint64 {
	a.t.Helper()
	n, err := strconv.ParseUint(r.index(), 10, 64)
	if err != nil || n == 0 {
		a.t.Fatalf("the index is %q in the answer %d %s", r.index(), r.status, r.body)
	}
	return n
}

// wantIndexFollows checks that the index of a query stays through other writes, and that each step
// raises it and ends a wait.
func (a *api) wantIndexFollows(query string, steps ...func()) {
	a.t.Helper()
	index := a.number(a.do(query, ""))
	for i := 0; ; i++ {
		a.redis("SET", "other", "v")
		a.redis("DEL", "other")
		for _, q := range []string{query, fmt.Sprintf("%s&wait=1ms&index=%d", query, index), query + "&index=999999999"} {
			if got := a.number(a.do(q, "")); got != index {
				a.t.Errorf("%s before step %d: the index has gone from %d to %d without a change", q, i, index, got)
			}
		}
		if i == len(steps) {
			return
		}
		withIndex := fmt.Sprintf("%s&index=%d", query, index)
		waiting := a.blocked(withIndex)
		steps[i]()
		woken, late := a.number(waiting("…")), a.number(a.do(withIndex, ""))
		if woken <= index || late != woken {
			a.t.Fatalf("%s, step %d: the index has gone from %d to %d, and to %d for a late client", query, i, index, woken, late)
		}
		index = woken
	}
}

func indexesFollowOnlyTheirKeys(a *api) {
	do := func(line string) func() { return func() { a.redis(strings.Fields(line)...) } }
	for _, query := range []string{"recurse", "keys", "keys&separator=/", "recurse&stale"} {
		a.wantIndexFollows("GET /v1/kv/p/?"+query,
			do("SET p/a 1"), do("SET p/dir/b 1"), do("SET p/c 1"), do("DEL p/c"), do("DEL p/a"), do("FLUSHALL"), do("SET p/a 1"), do("DELPREFIX p/"),
			func() { a.redis("MSET", "p/a", "1", "p/b", "1") }, do("FLUSHDB"))
	}
	a.wantIndexFollows("GET /v1/kv/k?raw", do("SET k 1"), do("DEL k"), do("SET k 1"), do("FLUSHALL"))

	a.redis("SET", "e/k", "v", "PX", "200")
	before := a.number(a.do("GET /v1/kv/e/?recurse", ""))
	a.until("the key to expire", func() bool {
		got := a.do("GET /v1/kv/e/?recurse", "")
		if a.number(got) < before {
			a.t.Fatalf("the index has gone back from %d to %s", before, got.index())
		}
		return got.status == nethttp.StatusNotFound
	})

	read := txn(`"Verb":"get-tree","Key":"p/"`, `"Verb":"check-not-exists","Key":"k"`)
	before = a.number(a.do("PUT /v1/txn", read))
	a.redis("SET", "other", "v")
	if got := a.number(a.do("PUT /v1/txn", read)); got != before {
		a.t.Errorf("the index of a transaction has gone from %d to %d", before, got)
	}
}

func indexOfSessionsNeverGoesBack(a *api) {
	var id string
	create, destroy := func() { id = a.session(`{"TTL":"1h"}`) }, func() { a.want("PUT /v1/session/destroy/"+id, "", "200 true") }
	a.wantIndexFollows("GET /v1/session/list?pretty", create, destroy, create, func() { a.redis("FLUSHALL") }, create)
	before := a.do("GET /v1/session/info/"+id, "")
	a.want("PUT /v1/session/renew/"+id, "", "200 …")
	if after := a.do("GET /v1/session/info/"+id, ""); after.body != before.body || after.index() != before.index() {
		a.t.Errorf("a renewal has changed %s at %s into %s at %s", before.body, before.index(), after.body, after.index())
	}
}

func whatCannotChangeAResultIsAccepted(a *api) {
	a.want("PUT /v1/kv/k?relay-factor=2&datacenter=DC1&separator=/", "v", "200 true")
	a.want("GET /v1/kv/k?raw&raw=1&cached&near=_agent&node-meta=a:b&node-meta=c:d&max_stale=1h&flags=0&_=17", "", "200 v")
	a.want("GET /v1/kv/k?raw&max_stale=1ns", "", "200 v")
	a.want("DELETE /v1/kv/k?acquire=s", "", "400 …no parameter…")
	a.want("PUT /v1/kv/k?namespace=team", "", "400 …no namespaces…")
	id := a.session(`{"CreateIndex":null,"ID":"mine","ModifyIndex":3,"node":"N9","LockDelay":null,"Checks":null}`)
	a.want("GET /v1/session/node/n9", "", `200 [{"ID":"`+id+`"…`)
	a.want("PUT /v1/txn", `[{"Node":null,"KV":{"verb":"get","key":"k","LockIndex":0,"CreateIndex":4,"ModifyIndex":4}}]`, "200 …")
	a.want("PUT /v1/txn", txn(`"Verb":"cas","Key":"new","ModifyIndex":4`), "400 …give it as Index")

	unlocked := `"Verb":"check-session","Key":"k","Session":""`
	a.want("PUT /v1/txn", txn(unlocked), "200 …")
	a.want("PUT /v1/txn", txn(`"Verb":"check-session","Key":"k","Session":"`+id+`"`), "409 …failed session check…")
	a.want("PUT /v1/kv/k?acquire="+id, "", "200 true")
	a.want("PUT /v1/txn", txn(unlocked), "409 …failed session check…")
}

// sendAll sends a whole request, closes its side of the connection, and only then reads.
func (a *api) sendAll(line, headers, body string) answer {
	a.t.Helper()
	conn, err := net.Dial("tcp", a.s.http.Addr().String())
	if err != nil {
		a.t.Fatal(err)
	}
	defer func() { _ = conn.Close() }() // the answer was read
	if _, err = fmt.Fprintf(conn, "%s HTTP/1.1\r\nHost: localhost\r\n%sContent-Length: %d\r\n\r\n%s", line, headers, len(body), body); err == nil {
		err = conn.(*net.TCPConn).CloseWrite()
	}
	if err != nil {
		return answer{body: err.Error()}
	}
	response, err := nethttp.ReadResponse(bufio.NewReader(conn), nil)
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

func clientThatHalfClosesIsAnswered(a *api) {
	for range 20 {
		a.check("a write", a.sendAll("PUT /v1/kv/k", "", "v"), "200 true")
		index := a.check("a read", a.sendAll("GET /v1/kv/k?raw", "", ""), "200 v").index()
		a.check("a blocking query", a.sendAll("GET /v1/kv/k?raw&index="+index, "", ""), "200 v")
		a.check("the changes", a.sendAll("GET /v1/changes/?wait=5m", "", ""), `200 …"events":[]}`)
	}
}

func clientThatSendsTooMuchReadsWhy(a *api) {
	body := strings.Repeat("x", 4*a.s.cfg.Engine.MaxValueBytes)
	a.check("a large value", a.sendAll("PUT /v1/kv/k", "", body), "413 Value exceeds …")
	a.check("a wrong parameter", a.sendAll("PUT /v1/kv/k?cass=1", "", body), "400 …")
	a.check("a wrong password", a.sendAll("PUT /v1/kv/k", "X-Consul-Token: no:body\r\n", body), "403 …")
	a.want("GET /v1/kv/k", "", "404 ")
}

// TestToolsStartWithTheUserOfTheManual also shows what a client without a login learns.
func TestToolsStartWithTheUserOfTheManual(t *testing.T) {
	anonymous := startAPI(t)
	anonymous.until("the node to be ready", func() bool { return anonymous.do("GET /readyz", "").status == nethttp.StatusOK })
	anonymous.redis("ACL", "SETUSER", "app", "on", ">pw", "+@read", "+@write", "~app/*")
	anonymous.redis("ACL", "SETUSER", "default", ">other")
	anonymous.want("GET /v1/status/leader", "", `200 "0.0.0.0:0"`)
	anonymous.want("GET /v1/status/peers", "", `200 ["0.0.0.0:0"]`)
	anonymous.want("GET /v1/agent/self", "", "403 …")

	a := *anonymous
	a.token = "app:pw"
	a.want("GET /v1/status/leader", "", `200 "`+a.s.peer.Addr().String()+`"`)
	a.want("GET /v1/status/peers", "", `200 ["`+a.s.peer.Addr().String()+`"]`)
	a.want("GET /v1/agent/self", "", `200 {"Config":{…"NodeName":"`+a.s.cfg.ID+`"…"Member":{"Addr":"127.0.0.1"…`)
	id := a.session("")
	a.want("PUT /v1/kv/app/lock?acquire="+id, "", "200 true")
	a.want("GET /v1/kv/app/?keys&wait=1ms&index="+a.do("GET /v1/kv/app/?recurse", "").index(), "", `200 ["app/lock"]`)
	a.want("PUT /v1/session/renew/"+id, "", "200 …")
	a.want("PUT /v1/session/destroy/"+id, "", "200 true")
	a.want("DELETE /v1/kv/app/?recurse", "", "200 true")
}

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

var consulGroups = []callGroup[*user]{
	{manyKeys.named("Consul keys"), (*user).setKeys, []call[*user]{
		{name: "GET", do: consul("GET /v1/kv/k/{r}")},
		{name: "GET with an old index", do: consul("GET /v1/kv/k/{r}?index=1&wait=1s")},
		{name: "GET of a short prefix", do: consul("GET /v1/kv/k/{n-1}?recurse")},
		{name: "GET of one folder", do: consul("GET /v1/kv/?keys&separator=/")},
		{name: "GET of all names", do: consul("GET /v1/kv/k/?keys")},
		{name: "GET of all", do: consul("GET /v1/kv/k/?recurse")},
		{name: "PUT", do: consul("PUT /v1/kv/k/{r} v{i}")},
		{name: "PUT with cas, refused", do: consul("PUT /v1/kv/k/{r}?cas=0 v{i}")},
		{name: "DELETE", prepare: (*user).setOther, do: consul("DELETE /v1/kv/other")},
		{name: "DELETE of a short prefix", prepare: (*user).setOther, do: consul("DELETE /v1/kv/o?recurse")},
		{name: "txn that reads", do: consul(`PUT /v1/txn [{"KV":{"Verb":"get","Key":"k/{r}"}},{"KV":{"Verb":"get-tree","Key":"k/{n-1}"}}]`)},
		{name: "txn that writes", do: consul(`PUT /v1/txn [{"KV":{"Verb":"set","Key":"k/{r}","Value":"dg=="}},{"KV":{"Verb":"delete-tree","Key":"o"}}]`)},
		{name: "changes", do: consul("GET /v1/changes/k/")},
		{name: "DELETE of all", prepare: (*user).setKeys, do: consul("DELETE /v1/kv/k/?recurse")},
	}},
	{longValue.named("Consul value"), (*user).setLong, []call[*user]{
		{name: "GET of all bytes", do: consul("GET /v1/kv/k/")},
		{name: "GET of all bytes, raw", do: consul("GET /v1/kv/k/?raw")},
		{name: "GET of the name", do: consul("GET /v1/kv/k/?keys")},
		{name: "PUT of all bytes", do: consul("PUT /v1/kv/k/ {text}")},
		{name: "PUT with cas, refused", do: consul("PUT /v1/kv/k/?cas=0 v")},
		{name: "DELETE with cas, refused", do: consul("DELETE /v1/kv/k/?cas=1")},
		{name: "DELETE", prepare: (*user).setLong, do: consul("DELETE /v1/kv/k/")},
	}},
	{manyLeases.named("Consul sessions"), (*user).createSessions, []call[*user]{
		{name: "info", do: consul("GET /v1/session/info/{session}")},
		{name: "renew", do: consul("PUT /v1/session/renew/{session}")},
		{name: "list of all", do: consul("GET /v1/session/list")},
		{name: "acquire", do: consul("PUT /v1/kv/lock?acquire={session} v{i}")},
		{name: "release", prepare: consul("PUT /v1/kv/lock?acquire={session}"), do: consul("PUT /v1/kv/lock?release={session}")},
		{name: "destroy", prepare: (*user).createSession, do: consul("PUT /v1/session/destroy/{session}")},
		{name: "create", do: (*user).createSession},
	}},
}

const createSession = `PUT /v1/session/create {"TTL":"900s"}`

// consul sends a request. Its text is the method, the path and any body, with the names of rows.txt
// and {session}.
func consul(request string) action[*user] {
	return func(u *user, v *values) error {
		v.named["session"] = u.session
		return errorOf(u.request(v.insert(request, 0)))
	}
}

func (u *user) request(text string) ([]byte, error) {
	method, rest, _ := strings.Cut(text, " ")
	path, body, _ := strings.Cut(rest, " ")
	request, err := http.NewRequestWithContext(u.ctx, method, u.server.URL()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, err
	}
	answer, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: %s: %.200s", method, path, response.Status, answer)
	}
	return answer, errors.Join(err, response.Body.Close())
}

func (u *user) createSessions(v *values) error {
	if err := concurrently(v.n-1, func() error { return errorOf(u.request(createSession)) }); err != nil {
		return err
	}
	return u.createSession(v)
}

func (u *user) createSession(*values) error {
	answer, err := u.request(createSession)
	if err != nil {
		return err
	}
	var session struct{ ID string }
	err = json.Unmarshal(answer, &session)
	u.session = session.ID
	return err
}

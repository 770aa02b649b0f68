package console

import (
	"bytes"
	"encoding/json"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
)

func get(path string, header ...string) *httptest.ResponseRecorder {
	rt := web.New(web.Config{})
	Mount(rt, Config{})
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	rt.ServeHTTP(w, r)
	return w
}

func TestEveryFileHasItsTypeAndThePolicyAndNamesNoOtherSite(t *testing.T) {
	names, _ := fs.Glob(static, "static/*")
	address := regexp.MustCompile(`https?://[^"' ]*`)
	for _, name := range append(names, "static/") {
		path := "/ui" + strings.TrimPrefix(name, "static")
		w := get(path)
		if h := w.Header(); w.Code != http.StatusOK || h.Get("Content-Type") == "" || !strings.HasPrefix(h.Get("Content-Security-Policy"), "default-src 'none'") {
			t.Errorf("%s: status %d, %v", path, w.Code, h)
		}
		for _, found := range address.FindAllString(w.Body.String(), -1) {
			if found != "http://www.w3.org/2000/svg" { // the name of a namespace
				t.Errorf("%s names %s", path, found)
			}
		}
		if again := get(path, "If-None-Match", w.Header().Get("ETag")); again.Code != http.StatusNotModified {
			t.Errorf("%s again: status %d", path, again.Code)
		}
	}
	for _, path := range []string{"/ui/none.js", "/ui/../console.go", "/ui/.", "/ui//app.js"} {
		if w := get(path); w.Code != http.StatusNotFound {
			t.Errorf("%s: status %d", path, w.Code)
		}
	}
}

func TestBadRequestsAreRefusedWhole(t *testing.T) {
	for body, want := range map[string]string{
		``:                                    "not a list of commands",
		`{"run": [["TYPE", 1]]}`:              "not a list of commands",
		`{"runs": []}`:                        "not a list of commands",
		`{"run": [[]]}`:                       "is empty",
		`{"may": [null]}`:                     "is empty",
		`{"cut": -1}`:                         "negative",
		`{"run": [["TYPE", "€"]]}`:            "above U+00FF",
		`{"run":[["TYPE","k"],["flushall"]]}`: "does not run flushall",
		`{"run": [["RAFTCASK", "LEAVE"]]}`:    "does not run raftcask|leave",
		`{"run": [` + strings.Repeat(`["TYPE", "k"],`, maxCommands) + `["TYPE", "k"]]}`: "256 commands at most",
	} {
		if _, err := parseRequest([]byte(body)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", body, err, want)
		}
	}
}

// TestPageIsNotRefusedItsOwnCommands finds the arrays in the scripts that begin with a command.
func TestPageIsNotRefusedItsOwnCommands(t *testing.T) {
	onlyAsked := []string{"client|list"} // the page asks whether the user may, and never runs it
	arrays := regexp.MustCompile(`\['([A-Z]+)'(?:, '([A-Z]+)')?`)
	names, _ := fs.Glob(static, "static/*.js")
	found := 0
	for _, file := range names {
		for _, words := range arrays.FindAllStringSubmatch(get("/ui/"+strings.TrimPrefix(file, "static/")).Body.String(), -1) {
			if _, known := command.Find([]byte(words[1])); !known {
				continue
			}
			found++
			name, sub := strings.ToLower(words[1]), strings.ToLower(words[1]+"|"+words[2])
			matches := func(a string) bool { return a == name || a == sub || words[2] == "" && strings.HasPrefix(a, sub) }
			if !slices.ContainsFunc(slices.Concat(allowed, onlyAsked), matches) {
				t.Errorf("%s sends %s %s, which the route refuses", file, words[1], words[2])
			}
		}
	}
	if found < len(allowed)/2 {
		t.Errorf("only %d commands were found", found)
	}
}

func TestRepliesAreCutAndLimited(t *testing.T) {
	out := renderer{cut: 4, bytes: 12, elements: 8}
	for _, c := range []struct {
		reply command.Reply
		want  string
	}{
		{command.Array(command.BulkString("a\xff"), command.Nil(), command.Int(7), command.Double(0.5)), `["aÿ",null,7,"0.5"]`},
		{command.BulkString("too long"), `{"head":"too ","length":8}`},
		{command.Unknown("why"), `"outcome":"unknown"`},
		{command.NoLeader(), `"outcome":"refused"`},
		{command.Array(command.BulkString("1234"), command.BulkString("5678")), "too long for the console"},
		{command.Array(make([]command.Reply, 5)...), "too long for the console"},
		{command.OK(), `"OK"`},
	} {
		if got, _ := json.Marshal(out.whole(c.reply)); !strings.Contains(string(got), c.want) {
			t.Errorf("%v became %s, want %s", c.reply, got, c.want)
		}
	}
}

func FuzzRequest(f *testing.F) {
	f.Add([]byte(`{"run": [["GETREV", "k\u00ff"], ["raftcask", "overview"]], "may": [["SET", "k", ""]], "cut": 9}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if back, ok := narrow(widen(body)); !ok || !bytes.Equal(back, body) {
			t.Fatalf("%q came back as %q", body, back)
		}
		req, _ := parseRequest(body)
		for _, args := range req.run {
			spec, known := command.Find(args[0])
			if !known || !spec.AcceptsArgs(len(args)) {
				continue
			}
			if sub, refused := spec.Sub(args); refused == nil && !slices.Contains(allowed, sub.Name) {
				t.Fatalf("%q would run", args)
			}
		}
	})
}

package consul

import (
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
)

// entry is a key, as Consul shows it.
type entry struct {
	LockIndex   uint64
	Key         string
	Flags       uint64
	Value       []byte
	Session     string `json:",omitempty"`
	CreateIndex uint64 // the store does not keep it, so it is ModifyIndex
	ModifyIndex uint64

	kind    string // as TYPE answers
	pending bool   // the key's last write had no revision yet
}

func newEntry(k *command.ConsulEntry) *entry {
	e := &entry{Key: k.Key, kind: k.Type, Flags: k.Flags, LockIndex: k.LockIndex, Session: k.Session}
	if len(k.Value) > 0 { // Consul shows an empty value as null
		e.Value = k.Value
	}
	if e.pending = k.Revision < 0; !e.pending {
		e.setIndex(uint64(k.Revision))
	}
	return e
}

// viewOf returns the view of a read that has found these keys.
func viewOf(s scope, revision uint64, keys []command.ConsulEntry) *view {
	v := &view{scope: s, revision: revision}
	for i := range keys {
		if keys[i].Revision > 0 {
			v.add(keys[i].Key, uint64(keys[i].Revision))
		}
	}
	return v
}

func (e *entry) setIndex(index uint64) { e.CreateIndex, e.ModifyIndex = index, index }

// listed returns the keys that JSON can show. A client must not take a collection for an empty
// string, or get another key than the stored one. A header counts the keys that are left out.
func listed(keys []command.ConsulEntry) (entries []*entry, leftOut int) {
	for i := range keys {
		if e := newEntry(&keys[i]); e.kind == "string" && utf8.ValidString(e.Key) {
			entries = append(entries, e)
		}
	}
	return entries, len(keys) - len(entries)
}

const leftOutHeader = "X-Raftcask-Left-Out"

func (r *request) leaveOut(n int) {
	if n > 0 {
		before, _ := strconv.Atoi(r.W.Header().Get(leftOutHeader))
		r.setHeader(leftOutHeader, strconv.Itoa(before+n))
	}
}

func (r *request) getKeys() {
	switch {
	case r.query.Has("keys"):
		r.listNames()
	case r.query.Has("recurse"):
		r.listEntries()
	case r.needKey():
		r.getKey()
	}
}

func (r *request) needKey() (ok bool) {
	return r.rest != "" || r.fail(http.StatusBadRequest, "Missing key name")
}

func (r *request) getKey() {
	s := scope{name: r.rest}
	r.ask(watchCommand(s), func() *answer {
		reply, ok := r.read(web.Args("CONSUL", "GET", r.rest)...)
		if !ok {
			return nil
		}
		revision, keys := command.ParseConsulGet(&reply)
		switch e, v := newEntry(&keys[0]), viewOf(s, revision, keys); {
		case e.kind == "none":
			return textAnswer(v, 0, http.StatusNotFound, "")
		case e.kind != "string":
			return textAnswer(v, 0, http.StatusConflict, "WRONGTYPE the key holds a "+e.kind+", which only the Redis port can read")
		case r.query.Has("raw"):
			return newAnswer(v, 0, func() *web.Shared {
				return &web.Shared{Status: http.StatusOK, ContentType: "text/plain", Body: e.Value}
			})
		default:
			return r.jsonAnswer(v, 0, []*entry{e})
		}
	})
}

func (r *request) putKey() {
	o := op{Verb: "set", Key: r.rest}
	conditions := 0
	for param, verb := range map[string]string{"cas": "cas", "acquire": "lock", "release": "unlock"} {
		if r.query.Has(param) {
			o.Verb = verb
			conditions++
		}
	}
	if conditions > 1 {
		r.fail(http.StatusBadRequest, "Conflicting flags: give only one of cas, acquire and release")
		return
	}
	o.Session = r.query.Get("acquire") + r.query.Get("release")
	ok := r.needKey()
	if ok {
		o.Index, ok = r.number("cas")
	}
	if ok {
		o.Flags, ok = r.number("flags")
	}
	if ok {
		o.Value, ok = r.Values(r.cfg.MaxValueBytes)
	}
	if ok {
		r.write(o)
	}
}

func (r *request) deleteKeys() {
	o := op{Verb: "delete", Key: r.rest}
	var ok bool
	switch recurse, cas := r.query.Has("recurse"), r.query.Has("cas"); {
	case recurse && cas:
		r.fail(http.StatusBadRequest, "Conflicting flags: give only one of cas and recurse")
	case recurse && !hasWord("1 true", strings.ToLower(r.query.Get("recurse"))) && r.query.Get("recurse") != "":
		r.fail(http.StatusBadRequest, "recurse has no value: leave it out to delete one key")
	case recurse:
		o.Verb, ok = "delete-tree", true
	case !r.needKey():
	case cas:
		o.Verb = "delete-cas"
		o.Index, ok = r.number("cas")
	default:
		ok = true
	}
	if ok {
		r.write(o)
	}
}

// write runs one operation, and answers whether its condition has held.
func (r *request) write(o op) {
	if r.index != 0 {
		r.fail(http.StatusBadRequest, "index is no condition of a write: give the key's ModifyIndex as cas")
		return
	}
	reply := r.Do(r.mode, txnArgs([]op{o})...)
	if command.NeedsSteps(&reply) { // a recursive DELETE
		if _, ok := r.run(web.Args("DELPREFIX", o.Key)...); ok {
			r.send(http.StatusOK, true)
		}
		return
	}
	if reply.IsErr() {
		r.refuse(&reply)
		return
	}
	failures := command.ParseConsulOutcome(&reply).Failures
	if failures != nil && failures[0].Code == command.ConsulInvalidSession {
		r.Text(http.StatusInternalServerError, failures[0].Reason) // as in Consul
		return
	}
	r.send(http.StatusOK, failures == nil)
}

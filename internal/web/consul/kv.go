package consul

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/web"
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
func (r *request) listed(keys []command.ConsulEntry) (entries []*entry) {
	for i := range keys {
		if e := newEntry(&keys[i]); e.kind == "string" && utf8.ValidString(e.Key) {
			entries = append(entries, e)
		}
	}
	r.leaveOut(len(keys) - len(entries))
	return entries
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
	e, ok := ask(r, watchCommand(s), func() (*entry, *view) {
		reply, ok := r.read(web.Args("CONSUL", "GET", r.rest)...)
		if !ok {
			return nil, nil
		}
		revision, keys := command.ParseConsulGet(&reply)
		return newEntry(&keys[0]), viewOf(s, revision, keys)
	})
	switch {
	case !ok:
	case e.kind == "none":
		r.Text(http.StatusNotFound, "")
	case e.kind != "string":
		r.fail(http.StatusConflict, "WRONGTYPE the key holds a %s, which only the Redis port can read", e.kind)
	case r.query.Has("raw"):
		r.Send(http.StatusOK, "text/plain", e.Value)
	default:
		r.send(http.StatusOK, []*entry{e})
	}
}

func (r *request) listEntries() {
	s := scope{name: r.rest, prefix: true}
	entries, ok := ask(r, watchCommand(s), func() ([]*entry, *view) {
		reply, ok := r.read(txnArgs([]op{{Verb: "get-tree", Key: r.rest}})...)
		if !ok {
			return nil, nil
		}
		outcome := command.ParseConsulOutcome(&reply)
		return r.listed(outcome.Results[0]), viewOf(s, outcome.Revision, outcome.Results[0])
	})
	switch {
	case !ok:
	case entries == nil:
		r.Text(http.StatusNotFound, "")
	default:
		r.send(http.StatusOK, entries)
	}
}

const (
	namesPerPage = 10_000
	maxNames     = 1_000_000
	maxNameBytes = 32 << 20 // of all names together
)

func (r *request) listNames() {
	s := scope{name: r.rest, prefix: true, form: "keys " + r.query.Get("separator")}
	names, ok := ask(r, watchCommand(s), func() ([]string, *view) { return r.readNames(s) })
	switch {
	case !ok:
	case len(names) == 0 && r.rest != "": // in Consul, an empty store is an empty list
		r.Text(http.StatusNotFound, "")
	default:
		r.send(http.StatusOK, names)
	}
}

// readNames joins pages of RANGE. The revision is that of the first page, so that the next blocking
// query notices what has changed between the pages.
func (r *request) readNames(s scope) ([]string, *view) {
	args := web.Args("RANGE", r.rest, "NOVALUES", "COUNT", strconv.Itoa(namesPerPage))
	if separator := r.query.Get("separator"); separator != "" {
		args = append(args, web.Args("SEPARATOR", separator)...)
	}
	names, v, seen, size := []string{}, &view{scope: s}, 0, 0
	for next := args; ; {
		page, ok := r.read(next...)
		if !ok {
			return nil, nil
		}
		if seen == 0 {
			v.revision = uint64(page.Elems()[0].Int())
		}
		var last []byte
		for _, e := range page.Elems()[2].Elems() {
			last = e.Elems()[0].Bytes()
			name := string(last)
			v.add(name, uint64(max(e.Elems()[2].Int(), 0)))
			if seen, size = seen+1, size+len(last); utf8.Valid(last) {
				names = append(names, name)
			}
		}
		if seen > maxNames || size > maxNameBytes {
			r.fail(http.StatusRequestEntityTooLarge, "the answer is too large: the limit is %d keys and %d bytes; give a longer prefix, or a separator", maxNames, maxNameBytes)
			return nil, nil
		}
		if page.Elems()[1].Int() == 0 {
			break
		}
		next = append(args[:len(args):len(args)], []byte("AFTER"), bytes.Clone(last))
		r.Release()
		r.Hold(size)
	}
	r.leaveOut(seen - len(names))
	return names, v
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
		o.Value, ok = r.Body(r.cfg.MaxValueBytes)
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

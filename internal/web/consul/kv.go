package consul

import (
	"bytes"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/dispatch"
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

// parseEntry reads a key in a reply of CONSUL.
func parseEntry(reply *command.Reply) *entry {
	f := reply.Elems()
	e := &entry{Key: string(f[0].Bytes()), kind: string(f[1].Bytes()), LockIndex: uint64(f[5].Int()), Session: string(f[6].Bytes())}
	e.Flags, _ = strconv.ParseUint(string(f[4].Bytes()), 10, 64) // the command has written the number
	if len(f[2].Bytes()) > 0 {                                   // Consul shows an empty value as null
		e.Value = f[2].Bytes()
	}
	if e.pending = f[3].Int() < 0; !e.pending {
		e.setIndex(uint64(f[3].Int()))
	}
	return e
}

func (e *entry) setIndex(index uint64) { e.CreateIndex, e.ModifyIndex = index, index }

// listed returns the keys that JSON can show. A client must not take a collection for an empty
// string, or get another key than the stored one. A header counts the keys that are left out.
func (r *request) listed(keys *command.Reply) (entries []*entry) {
	for i := range keys.Elems() {
		if e := parseEntry(&keys.Elems()[i]); e.kind == "string" && utf8.ValidString(e.Key) {
			entries = append(entries, e)
		}
	}
	r.leaveOut(len(keys.Elems()) - len(entries))
	return entries
}

func (r *request) leaveOut(n int) {
	const name = "X-Raftcask-Left-Out"
	if n > 0 {
		before, _ := strconv.Atoi(r.W.Header().Get(name))
		r.setHeader(name, strconv.Itoa(before+n))
	}
}

func (r *request) getKeys() {
	switch keys, recurse := r.query.Has("keys"), r.query.Has("recurse"); {
	case keys || recurse:
		if r.index != 0 && !r.block("PREFIX", r.index) {
			return
		}
		if keys {
			r.listNames()
		} else {
			r.listEntries()
		}
	case r.needKey():
		r.getKey()
	}
}

func (r *request) needKey() (ok bool) {
	return r.rest != "" || r.fail(http.StatusBadRequest, "Missing key name")
}

func (r *request) getKey() {
	e, revision, ok := r.lookUp()
	if ok && r.index != 0 && e.ModifyIndex <= r.index {
		if e.kind == "none" { // it may have been deleted after the client's index
			revision = min(revision, r.index)
		}
		if r.Release(); !r.block("KEY", revision) {
			return
		}
		e, revision, ok = r.lookUp()
	}
	switch {
	case !ok:
	case e.kind == "none":
		r.setIndex(revision)
		r.Text(http.StatusNotFound, "")
	case e.kind != "string":
		r.fail(http.StatusConflict, "WRONGTYPE the key holds a %s, which only the Redis port can read", e.kind)
	case r.query.Has("raw"):
		r.setIndex(e.ModifyIndex)
		r.Send(http.StatusOK, "text/plain", e.Value)
	default:
		r.setIndex(e.ModifyIndex)
		r.send(http.StatusOK, []*entry{e})
	}
}

// lookUp returns the key of the request, and a revision up to which it shows all writes.
func (r *request) lookUp() (e *entry, revision uint64, ok bool) {
	reply, ok := r.read(web.Args("CONSUL", "GET", r.rest)...)
	if !ok {
		return nil, 0, false
	}
	return parseEntry(&reply.Elems()[1].Elems()[0]), uint64(reply.Elems()[0].Int()), true
}

// block returns when the KEY or PREFIX of the request may have changed after a revision, or when
// the time is over. Consul allows a query to return without a change, so it also returns if the
// feed cannot tell.
func (r *request) block(what string, after uint64) (ok bool) {
	cursor, deadline := []byte(feed.Cursor(after)), r.deadline()
	for {
		left := time.Until(deadline)
		if left <= 0 {
			return true
		}
		reply := r.Do(dispatch.Mode{}, append(web.Args("CHANGES", what, r.rest, "NOVALUES", "COUNT", "1", "BLOCK", millis(left), "AFTER"), cursor)...)
		switch {
		case reply.Outcome() == command.OutcomeDenied:
			return r.refuse(&reply)
		case reply.IsErr():
			// The index is too old or too new, or this node is cut off and must not look quiet.
			r.mode = dispatch.Mode{}
			return true
		case len(reply.Elems()[1].Elems()) > 0:
			return true
		}
		cursor = reply.Elems()[0].Bytes()
	}
}

// millis rounds up, because BLOCK 0 would wait for ever.
func millis(d time.Duration) string {
	return strconv.FormatInt((d + time.Millisecond - 1).Milliseconds(), 10)
}

func (r *request) listEntries() {
	reply, ok := r.read(txnArgs([]op{{Verb: "get-tree", Key: r.rest}})...)
	if !ok {
		return
	}
	r.setIndex(uint64(reply.Elems()[0].Int()))
	if entries := r.listed(&reply.Elems()[2].Elems()[0]); entries != nil {
		r.send(http.StatusOK, entries)
	} else {
		r.Text(http.StatusNotFound, "")
	}
}

const (
	namesPerPage = 10_000
	maxNames     = 1_000_000
	maxNameBytes = 32 << 20 // of all names together
)

// listNames joins pages of RANGE. The index is that of the first page, so that the next blocking
// query notices what has changed between the pages.
func (r *request) listNames() {
	args := web.Args("RANGE", r.rest, "NOVALUES", "COUNT", strconv.Itoa(namesPerPage))
	if separator := r.query.Get("separator"); separator != "" {
		args = append(args, web.Args("SEPARATOR", separator)...)
	}
	names, seen, size := []string{}, 0, 0
	for next := args; ; {
		page, ok := r.read(next...)
		if !ok {
			return
		}
		if seen == 0 {
			r.setIndex(uint64(page.Elems()[0].Int()))
		}
		var last []byte
		for _, e := range page.Elems()[2].Elems() {
			last = e.Elems()[0].Bytes()
			if seen, size = seen+1, size+len(last); utf8.Valid(last) {
				names = append(names, string(last))
			}
		}
		if seen > maxNames || size > maxNameBytes {
			r.fail(http.StatusRequestEntityTooLarge, "the answer is too large: the limit is %d keys and %d bytes; give a longer prefix, or a separator", maxNames, maxNameBytes)
			return
		}
		if page.Elems()[1].Int() == 0 {
			break
		}
		next = append(args[:len(args):len(args)], []byte("AFTER"), bytes.Clone(last))
		r.Release()
		r.Hold(size)
	}
	r.leaveOut(seen - len(names))
	if len(names) == 0 && r.rest != "" { // in Consul, an empty store is an empty list
		r.Text(http.StatusNotFound, "")
		return
	}
	r.send(http.StatusOK, names)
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
	reply, ok := r.run(txnArgs([]op{o})...)
	if !ok {
		return
	}
	failures := parseFailures(&reply)
	if failures != nil && strings.HasPrefix(failures[0].What, "invalid session") {
		r.Text(http.StatusInternalServerError, failures[0].What) // as in Consul
		return
	}
	r.send(http.StatusOK, failures == nil)
}

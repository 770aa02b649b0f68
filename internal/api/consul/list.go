package consul

// This file lists the keys of a prefix. Consul's API has no pages, so a list that is too large for
// one reply is read twice: once for its index, and once while it is sent. Its keys are then not of
// one moment. The index is that of the beginning, so a blocking query notices what has changed
// since.

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

const (
	namesPerPage = 10_000
	// maxNameBytes limits the names that a list keeps in memory, each with nameBytes more.
	maxNameBytes, nameBytes = 8 << 20, 32
	// valuesPerRead is halved whenever so many are too large for one reply.
	valuesPerRead = 256
	// chunkBytes is how much of a large list is sent at once.
	chunkBytes = 256 << 10
)

func (r *request) listEntries() {
	s := scope{name: r.rest, prefix: true}
	r.ask(watchCommand(s), func() *answer {
		reply, ok := r.tryRead(txnArgs([]op{{Verb: "get-tree", Key: r.rest}})...)
		if reply.Cause() == refusal.TooLarge {
			if v := r.survey(s, "", func(listedKey) {}); v != nil {
				return &answer{view: v, stream: (*request).streamEntries}
			}
			return nil
		}
		if !r.sendIfError(&reply, ok) {
			return nil
		}
		outcome := command.ParseConsulOutcome(&reply)
		v := viewOf(s, outcome.Revision, outcome.Results[0])
		entries, leftOut := listed(outcome.Results[0])
		if entries == nil {
			return textAnswer(v, leftOut, http.StatusNotFound, "")
		}
		return r.jsonAnswer(v, leftOut, entries)
	})
}

func (r *request) listNames() {
	separator := r.query.Get("separator")
	s := scope{name: r.rest, prefix: true, form: "keys " + separator}
	r.ask(watchCommand(s), func() *answer {
		names, size, leftOut := []string{}, 0, 0
		v := r.survey(s, separator, func(k listedKey) {
			if !utf8.Valid(k.name) {
				leftOut++
			} else if size <= maxNameBytes {
				names, size = append(names, string(k.name)), size+nameBytes+len(k.name)
			}
		})
		switch {
		case v == nil || !r.Hold(size):
			return nil
		case size > maxNameBytes:
			return &answer{view: v, leftOut: leftOut, stream: (*request).streamNames}
		case len(names) == 0 && r.rest != "": // in Consul, an empty store is an empty list
			return textAnswer(v, leftOut, http.StatusNotFound, "")
		}
		return r.jsonAnswer(v, leftOut, names)
	})
}

// listedKey is an element of a page of RANGE.
type listedKey struct {
	name     []byte
	revision uint64
}

// survey visits the keys of a scope, and returns their view. After nil, it has sent an error.
func (r *request) survey(s scope, separator string, visit func(listedKey)) *view {
	v := &view{scope: s}
	revision, ok := r.pages(r.read, separator, func(keys []listedKey) bool {
		for _, k := range keys {
			v.add(string(k.name), k.revision)
			visit(k)
		}
		return true
	})
	if v.revision = revision; !ok {
		return nil
	}
	return v
}

// pages reads the pages of RANGE until visit returns false, and returns the first one's revision.
func (r *request) pages(read func(...[]byte) (command.Reply, bool), separator string, visit func([]listedKey) bool) (revision uint64, ok bool) {
	args := web.Args("RANGE", r.rest, "NOVALUES", "COUNT", strconv.Itoa(namesPerPage))
	if separator != "" {
		args = append(args, web.Args("SEPARATOR", separator)...)
	}
	for next := args; ; r.Release() {
		page, ok := read(next...)
		if !ok {
			return 0, false
		}
		if len(next) == len(args) {
			revision = uint64(page.Elems()[0].Int())
		}
		var keys []listedKey
		for _, e := range page.Elems()[2].Elems() {
			keys = append(keys, listedKey{e.Elems()[0].Bytes(), uint64(max(e.Elems()[2].Int(), 0))})
		}
		if ok = visit(keys); !ok || page.Elems()[1].Int() == 0 {
			return revision, ok
		}
		next = append(slices.Clip(args), []byte("AFTER"), bytes.Clone(keys[len(keys)-1].name))
	}
}

func (r *request) streamNames() {
	r.streamList(r.query.Get("separator"), func(out *array, keys []listedKey) bool {
		return !slices.ContainsFunc(keys, func(k listedKey) bool { return utf8.Valid(k.name) && !out.add(string(k.name)) })
	})
}

func (r *request) streamEntries() {
	most, leftOut := valuesPerRead, 0
	r.streamList("", func(out *array, keys []listedKey) bool {
		for len(keys) > 0 {
			args, n := web.Args("CONSUL", "GET"), min(len(keys), most)
			for _, k := range keys[:n] {
				args = append(args, k.name)
			}
			reply, ok := r.try(args...)
			if reply.Cause() == refusal.TooLarge && n > 1 {
				most = n / 2
				continue
			} else if !ok {
				return false
			}
			_, found := command.ParseConsulGet(&reply)
			entries, others := listed(slices.DeleteFunc(found, func(k command.ConsulEntry) bool { return k.Type == "none" }))
			if slices.ContainsFunc(entries, func(e *entry) bool { return !out.add(e) }) {
				return false
			}
			keys, leftOut = keys[n:], leftOut+others
			r.Release()
		}
		return true
	})
	if leftOut > 0 {
		r.setHeader(http.TrailerPrefix+leftOutHeader, strconv.Itoa(leftOut))
	}
}

// streamList sends what add makes of each page. It is too late for an error by then.
func (r *request) streamList(separator string, add func(*array, []listedKey) bool) {
	if r.setHeader("Content-Type", jsonType); r.R.Method == http.MethodHead {
		return
	}
	out := &array{to: r, pretty: r.query.Has("pretty"), text: []byte("[")}
	if _, ok := r.pages(r.try, separator, func(keys []listedKey) bool { return add(out, keys) }); !ok || !out.end() {
		r.Abort()
	}
}

// array sends an array of JSON in chunks. Its methods return false if the client has gone.
type array struct {
	to            *request
	pretty, begun bool
	text          []byte
}

func (a *array) add(element any) bool {
	if a.begun {
		a.text = append(a.text, ',')
	}
	text, _ := json.Marshal(element) // strings and numbers never fail
	if a.begun = true; a.pretty {
		indented := bytes.NewBufferString("\n" + indent)
		_ = json.Indent(indented, text, indent, indent) // the text is valid
		text = indented.Bytes()
	}
	a.text = append(a.text, text...)
	return len(a.text) < chunkBytes || a.flush()
}

func (a *array) end() bool {
	if a.pretty {
		a.text = append(a.text, "\n]\n"...)
	} else {
		a.text = append(a.text, ']')
	}
	return a.flush()
}

func (a *array) flush() bool {
	err := a.to.Stream(a.text)
	a.text = a.text[:0]
	return err == nil
}

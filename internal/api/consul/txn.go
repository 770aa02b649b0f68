package consul

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// op is an operation of a transaction.
type op struct {
	Verb, Key            string
	Value                []byte
	Flags, Index         uint64
	Session              string
	Namespace, Partition string
}

func (o *op) reads() bool {
	return strings.HasPrefix(o.Verb, "get") || strings.HasPrefix(o.Verb, "check")
}

// txnArgs returns the least powerful command that can run the operations.
func txnArgs(ops []op) [][]byte {
	args := append(make([][]byte, 0, 2+6*len(ops)), []byte("CONSUL"), nil)
	name := "READ"
	for _, o := range ops {
		switch {
		case o.Verb == "delete-tree":
			name = "PRUNE"
		case !o.reads() && name == "READ":
			name = "WRITE"
		}
		args = append(args, []byte(o.Verb), []byte(o.Key), o.Value,
			strconv.AppendUint(nil, o.Flags, 10), strconv.AppendUint(nil, o.Index, 10), []byte(o.Session))
	}
	args[1] = []byte(name)
	return args
}

// failure is an operation whose condition has not held.
type failure struct {
	OpIndex int
	What    string
}

type (
	txnAnswer struct {
		Results []txnResult
		Errors  []failure
	}
	txnResult struct{ KV *entry }
)

const (
	maxOps = 128 // as in Consul
	// The body of a transaction has room for the longest value in base64, and at least minTxnBytes.
	minTxnBytes = 1 << 20
)

func (r *request) transact() {
	ops, ok := r.readOps()
	if !ok {
		return
	}
	answer := txnAnswer{Results: []txnResult{}}
	if len(ops) == 0 {
		r.send(http.StatusOK, answer)
		return
	}
	run, writes := r.read, slices.ContainsFunc(ops, func(o op) bool { return !o.reads() })
	if writes {
		run = r.run
	}
	reply, ok := run(txnArgs(ops)...)
	if !ok {
		return
	}
	outcome := command.ParseConsulOutcome(&reply)
	if outcome.Failures != nil {
		var failures []failure
		for _, f := range outcome.Failures {
			failures = append(failures, failure{f.Op, f.Reason})
		}
		r.send(http.StatusConflict, txnAnswer{Errors: failures})
		return
	}
	var entries, valueless []*entry
	for i, keys := range outcome.Results {
		switch o := &ops[i]; {
		case o.Verb == "get-tree":
			shown, leftOut := listed(keys)
			entries = append(entries, shown...)
			r.leaveOut(leftOut)
		case len(keys) > 0:
			e := newEntry(&keys[0])
			if entries = append(entries, e); !o.reads() {
				e.Value = o.Value
			}
			if !strings.HasPrefix(o.Verb, "get") {
				valueless = append(valueless, e)
			}
		}
	}
	r.learnIndexes(entries)
	for _, e := range valueless {
		e.Value = nil
	}
	for _, e := range entries {
		answer.Results = append(answer.Results, txnResult{e})
	}
	if !writes {
		r.setIndex(r.indexOfReads(ops, &outcome))
	}
	r.send(http.StatusOK, answer)
}

// indexOfReads returns the highest of the indexes that the operations would have as queries.
func (r *request) indexOfReads(ops []op, outcome *command.ConsulOutcome) (index uint64) {
	for i, keys := range outcome.Results {
		s := scope{name: ops[i].Key, prefix: ops[i].Verb == "get-tree"}
		index = max(index, r.indexOf(viewOf(s, outcome.Revision, keys), 0))
	}
	return index
}

// noIndex is the revision of no key, because the first entry of a log lists the members.
const noIndex = 1

// learnIndexes fills in the revisions that a transaction could not know, because it was evaluated
// before its entry had a place in the log. It reads the keys again. Many writes share a revision,
// so a key gets its present one only if it still is as the transaction saw it. Otherwise it gets
// noIndex, and a cas that relies on it fails, as it should.
func (r *request) learnIndexes(entries []*entry) {
	args := web.Args("CONSUL", "GET")
	at := map[string]int{}
	for _, e := range entries {
		if !e.pending {
			continue
		}
		e.setIndex(noIndex)
		if _, asked := at[e.Key]; !asked && r.Client.May(web.Args("CONSUL", "GET", e.Key)) {
			at[e.Key] = len(at)
			args = append(args, []byte(e.Key))
		}
	}
	if len(at) == 0 {
		return
	}
	reply := r.Do(dispatch.Mode{}, args...)
	if reply.IsErr() { // the transaction is applied, and its client must learn that
		return
	}
	_, keys := command.ParseConsulGet(&reply)
	for _, e := range entries {
		if i, asked := at[e.Key]; asked && e.pending {
			now := newEntry(&keys[i])
			if now.kind == "string" && bytes.Equal(now.Value, e.Value) && now.Flags == e.Flags && now.Session == e.Session && now.LockIndex == e.LockIndex {
				e.setIndex(now.ModifyIndex)
			}
		}
	}
}

// readOps decodes one operation at a time, so that a long list of empty ones takes no memory.
func (r *request) readOps() (ops []op, ok bool) {
	body, ok := r.Values(max(2*r.cfg.MaxValueBytes, minTxnBytes))
	if !ok || !r.Hold(len(body)) { // the values are decoded into copies
		return nil, false
	}
	d := newDecoder(body)
	if first, err := d.ReadToken(); err != nil || first.Kind() != '[' {
		return nil, r.fail(http.StatusBadRequest, `Failed to parse body: it must be a list of operations, such as [{"KV": {"Verb": "get", "Key": "k"}}]`)
	}
	for d.PeekKind() != ']' {
		var item struct {
			KV *struct {
				op
				LockIndex, CreateIndex, ModifyIndex uint64 // some clients send a whole entry
			}
			Node, Service, Check, Session *struct{} // set even if their fields are refused
		}
		switch err := jsonv2.UnmarshalDecode(d, &item); {
		case item.Node != nil || item.Service != nil || item.Check != nil || item.Session != nil:
			return nil, r.fail(http.StatusNotImplemented, "operation %d: raftcask has no catalog, so a transaction may have only operations on KV", len(ops))
		case err != nil:
			return nil, r.fail(http.StatusBadRequest, "Failed to parse body: operation %d: %.200v", len(ops), err)
		case item.KV == nil:
			return nil, r.fail(http.StatusBadRequest, "Failed to parse body: operation %d has no KV", len(ops))
		case len(ops) == maxOps:
			return nil, r.fail(http.StatusRequestEntityTooLarge, "Transaction contains too many operations: it is too large with more than %d", maxOps)
		case len(item.KV.Value) > r.cfg.MaxValueBytes:
			return nil, r.fail(http.StatusRequestEntityTooLarge, "Value exceeds %d byte limit: that for key %.100q is too large, with %d bytes (--max-value-bytes)", r.cfg.MaxValueBytes, item.KV.Key, len(item.KV.Value))
		case item.KV.Index == 0 && item.KV.ModifyIndex != 0 && hasWord("cas delete-cas check-index", item.KV.Verb):
			return nil, r.fail(http.StatusBadRequest, "operation %d: ModifyIndex is no condition: give it as Index", len(ops))
		case !r.checkTenants(item.KV.Namespace, item.KV.Partition):
			return nil, false
		}
		ops = append(ops, item.KV.op)
	}
	_, _ = d.ReadToken() // the bracket that PeekKind has seen
	return ops, r.isWhole(d)
}

// newDecoder reads a body as Consul does, but refuses what Consul would drop or change: an unknown
// field, such as a misspelled Index; a field that an object has twice; and text that is not UTF-8.
func newDecoder(body []byte) *jsontext.Decoder {
	return jsontext.NewDecoder(bytes.NewBuffer(bytes.TrimPrefix(body, []byte("\ufeff"))), json.DefaultOptionsV1(),
		jsonv2.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(false), jsontext.AllowInvalidUTF8(false),
		json.ReportErrorsWithLegacySemantics(false)) // stop at the first error, or millions of fields fill the memory
}

// isWhole checks that the decoder has read all of the body.
func (r *request) isWhole(d *jsontext.Decoder) (ok bool) {
	_, err := d.ReadToken()
	return errors.Is(err, io.EOF) || r.fail(http.StatusBadRequest, "Failed to parse body: text follows the JSON, at byte %d", d.InputOffset())
}

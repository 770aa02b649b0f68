package command

// ETCD is what the port for etcd's API sends; package mvcc has the keys, and the form of requests
// and results. Four subcommands carry a request, so that their rows say whether it writes, and
// whether it needs the keys in order. The others are for people and tools.
//
// These keys may be a cluster's secrets. So the rows are in @admin, which MONITOR leaves out, their
// arguments appear in no log, and a user needs a rule that names the command (trait Explicit).

import (
	"strconv"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

var etcdRows = []*Spec{
	explained(container(row("etcd", -2, Connection, "", noKeys, "generic", "7.4.0", "subcommand [argument ...]", "Execute the requests of etcd's API, and show its keys.", nil, differs("Redis lacks this command.")),
		etcdRow("read", 3, Read, read, "request", "Run a request of etcd's API that reads single keys.", NeedsCaller),
		etcdRow("scan", 3, ReadAll, read, "request", "Run any request of etcd's API that only reads.", NeedsCaller, Walks),
		etcdRow("write", 3, Write, grow, "request", "Run a request of etcd's API on single keys.", NeedsCaller),
		etcdRow("prune", 3, Write, grow, "request", "Run any request of etcd's API on keys and leases.", NeedsCaller, Walks),
		etcdRow("compact", 3, Write, write, "revision", "Drop the history of etcd's keys before a revision.", Audited),
		etcdRow("import", 3, Write, grow, "id", "Begin an import from etcd; \"raftcask import\" sends it.", Audited, Walks),
		row("etcd|auth", -4, Server, admin, noKeys, "generic", "7.4.0", "ALL|ETCD change [argument ...]", "Change the users and roles of etcd's API; etcdctl sends it.", nil,
			Explicit, Audited, Passwords, Administration, NotInTransaction, differs("Redis lacks this command.")),
		etcdRow("info", 2, Read, read, "", "Return the revision of etcd's keys, and count them."),
		etcdRow("get", 3, Read, read, "key", "Read one of etcd's keys, with its revisions."),
		etcdRow("keys", -3, ReadAll, read, "prefix [AFTER key] [COUNT count]", "List etcd's keys that begin with a prefix, in order.", Walks))),
}

func etcdRow(name string, arity int, class Class, flags, syntax, summary string, options ...option) *Spec {
	s := row("etcd|"+name, arity, class, flags+" noscript admin", noKeys, "generic", "7.4.0", syntax, summary, nil, append(options,
		Explicit, NotInTransaction, ownRecords, differs("Redis lacks this command."),
		secretAfter{"READ", "SCAN", "WRITE", "PRUNE", "GET", "KEYS", "AFTER"})...)
	s.Run = func(tx Tx, args [][]byte) Reply { return runEtcd(tx, s, args) }
	return s
}

var etcdName = []byte("ETCD")

// EtcdArgs returns the command that carries a request.
func EtcdArgs(r *mvcc.Request) [][]byte {
	sub := "READ"
	switch writes, walks := r.Writes(), r.Walks(); {
	case r.Verb == mvcc.Compact:
		return [][]byte{etcdName, []byte("COMPACT"), strconv.AppendInt(nil, r.Revision, 10)}
	case r.Verb == mvcc.BeginImport:
		return [][]byte{etcdName, []byte("IMPORT"), strconv.AppendInt(nil, r.Import, 10)}
	case writes && walks:
		sub = "PRUNE"
	case writes:
		sub = "WRITE"
	case walks:
		sub = "SCAN"
	}
	return [][]byte{etcdName, []byte(sub), r.Encode()}
}

// etcdRequest is the inverse of EtcdArgs, and also reads the other subcommands. It ends the command
// if the arguments are wrong.
func etcdRequest(s *Spec, args [][]byte) *mvcc.Request {
	switch s.Name {
	case "etcd|compact":
		return &mvcc.Request{Verb: mvcc.Compact, Revision: integer(args[2])}
	case "etcd|import":
		return &mvcc.Request{Verb: mvcc.BeginImport, Import: integer(args[2])}
	case "etcd|info":
		return &mvcc.Request{Verb: mvcc.Status}
	case "etcd|get":
		return &mvcc.Request{Span: mvcc.Span{Key: args[2]}}
	case "etcd|keys":
		return etcdListing(args)
	}
	r, err := mvcc.DecodeRequest(args[2])
	if must(err); r.Writes() && s.Class != Write || r.Walks() && !s.Is(Walks) || r.Verb == mvcc.Compact || r.Verb == mvcc.BeginImport {
		panic(Err("ERR this request needs another subcommand of ETCD"))
	}
	return r
}

func etcdListing(args [][]byte) *mvcc.Request {
	r := &mvcc.Request{Span: mvcc.WithPrefix(args[2]), Query: mvcc.Query{Limit: defaultPageKeys, KeysOnly: true, Uncounted: true}}
	for i := 3; i < len(args); i += 2 {
		switch hasArg := i+1 < len(args); {
		case hasArg && IsWord(args[i], "COUNT"):
			r.Limit = int64(countUpTo("COUNT", args[i+1], maxPageKeys))
		case !hasArg || !IsWord(args[i], "AFTER"):
			panic(errSyntax)
		case string(args[i+1]) >= string(r.Key):
			r.Key = after(args[i+1])
		}
	}
	return r
}

// DeniedRange returns the first of etcd's keys or prefixes that a command may use although may
// forbids it, or nil. A range counts as the longest prefix that all its keys share.
func (s *Spec) DeniedRange(args [][]byte, may func(key []byte, a Access) bool) (denied []byte) {
	return s.DeniedSpan(args, func(_, _ []byte, _, _ bool) bool { return false }, may)
}

// DeniedSpan is DeniedRange, but first asks granted, which gets each key or range as it is.
func (s *Spec) DeniedSpan(args [][]byte, granted func(key, end []byte, read, write bool) bool, may func(key []byte, a Access) bool) (denied []byte) {
	if !s.Is(Explicit) || !s.Class.Data() {
		return nil
	}
	var malformed error // the command fails for the same reason
	defer recoverReply(&malformed)
	etcdRequest(s, args).Allowed(func(span mvcc.Span, read, write bool) bool {
		key, access := span.Key, reads
		switch {
		case read && write:
			access = changes
		case write:
			access = updates
		}
		if len(span.End) > 0 {
			key, access = span.Prefix(), access|prefixed
		}
		if !granted(span.Key, span.End, read, write) && !may(key, access) {
			denied = notNil(key)
		}
		return denied == nil
	})
	return denied
}

func runEtcd(tx Tx, s *Spec, args [][]byte) Reply {
	r, user := etcdRequest(s, args), ""
	if r.Verb.Is(mvcc.NeedsUser) {
		user = callerOf(args).User
	}
	if r.Verb == mvcc.Sweep {
		claimOf(tx).Raise(headroom.Collector)
	}
	if s.Name == "etcd|scan" { // the reply is a copy, made by Encode
		end := borrowValues(tx)
		defer end()
	}
	result, err := mvcc.Run(etcdRecords{tx}, r, user)
	must(err)
	switch s.Name {
	case "etcd|info":
		state := result.State
		return Map(BulkString("revision"), Int(state.Revision), BulkString("compacted"), Int(state.Compacted),
			BulkString("keys"), Int(state.Keys), BulkString("versions"), Int(state.Versions), BulkString("leases"), Int(state.Leases),
			BulkString("importing"), Bool(state.Import != 0))
	case "etcd|get":
		if len(result.KVs) == 0 {
			return Nil()
		}
		kv := &result.KVs[0]
		return Map(BulkString("value"), Bulk(notNil(kv.Value)), BulkString("create_revision"), Int(kv.Create),
			BulkString("mod_revision"), Int(kv.Mod), BulkString("version"), Int(kv.Version),
			BulkString("lease"), BulkString(strconv.FormatUint(uint64(kv.Lease), 16)))
	case "etcd|keys":
		var keys Strings
		for i := range result.KVs {
			keys.Add(result.KVs[i].Key)
		}
		return keys.Reply()
	}
	return Bulk(result.Encode())
}

// etcdTimerBytes is the length of the ids in the timers of etcd's leases.
const etcdTimerBytes = 8

// expireEtcdLease is ExpireLease for one of etcd's leases.
func expireEtcdLease(tx Tx, id []byte, grace time.Duration) {
	must(mvcc.Expire(EtcdRecords(tx), id, func(deadline int64) bool { return timerDue(tx, id, deadline, grace) }))
}

// EtcdRecords returns tx as package mvcc needs it.
func EtcdRecords(tx Tx) mvcc.Records { return etcdRecords{WithoutStrays(tx)} }

type etcdRecords struct{ tx Tx }

func (r etcdRecords) Get(key []byte) ([]byte, uint64, bool, error) {
	value, meta, found, err := r.tx.Get(key)
	return value, meta.Version, found, err
}

func (r etcdRecords) Index(key []byte) (uint64, bool) {
	meta, found := r.tx.Lookup(key)
	return meta.Version, found
}

func (r etcdRecords) Walk(prefix, from []byte, visit func(key []byte, index uint64, size int) (take, stop bool)) ([][]byte, error) {
	_, values, err := r.tx.Walk(prefix, from, func(key []byte, m Meta) (step Step) {
		step.Take, step.Stop = visit(key, m.Version, m.ValueLen)
		return step
	})
	if err != nil {
		panic(walkFailed(r.tx, err))
	}
	return values, nil
}

func (r etcdRecords) Applied() uint64             { return r.tx.Index() }
func (r etcdRecords) Put(key, value []byte) error { return r.tx.Put(key, value, 0) }
func (r etcdRecords) Delete(key []byte) error     { return r.tx.Delete(key) }
func (r etcdRecords) StopTimer(id []byte) error   { return stopTimer(r.tx, id) }
func (r etcdRecords) Crowded() bool               { return claimOf(r.tx).Crowded() }
func (r etcdRecords) Now() int64                  { return leaseNow(r.tx) }

func (r etcdRecords) StartTimer(id []byte, millis int64) int64 { return startTimer(r.tx, id, millis) }
func (r etcdRecords) Renew(id []byte, millis int64)            { renewApart(r.tx, id, millis) }
func (r etcdRecords) RenewedUntil(id []byte) int64             { return renewedUntil(r.tx, id) }

// Fetcher implements mvcc.Paged.
func (r etcdRecords) Fetcher() (fetch func(key []byte)) {
	if disk := r.tx.Env().Disk; disk != nil && disk.Cold() {
		return disk.Fetch
	}
	return nil
}

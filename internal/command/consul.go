package command

// CONSUL is what the HTTP API sends. It shows keys with their attributes, and leases as sessions.
// A transaction is a list of operations, each with six arguments:
//
//	verb key value flags index session
//
// The verbs are those of Consul's /v1/txn. Three subcommands run such a list, so that an ACL can
// tell them apart as it does GET, SET and DELPREFIX: READ only reads, WRITE also writes single
// keys, and PRUNE also deletes prefixes.
// consul_reply.go has the replies.

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const consulSyntax = "verb key value flags index session [verb key value flags index session ...]"

var consulRows = []*Spec{
	explained(container(row("consul", -2, Connection, "", noKeys, "generic", "7.4.0", "subcommand [argument ...]", "Execute the requests of the HTTP API.", nil, differs("Redis lacks this command.")),
		consulRow("get", -3, Read, read, keysAt(2, -1, 1, reads), "key [key ...]", "Read keys with their flags and sessions; the keys are not read as one snapshot.", runConsulGet),
		consulRow("read", -8, ReadAll, read, consulKeys, consulSyntax, "Run a transaction of the HTTP API that only reads.", runConsulRead, Walks),
		consulRow("write", -8, Write, grow, consulKeys, consulSyntax, "Run a transaction of the HTTP API without delete-tree.", runConsulWrite),
		consulRow("prune", -8, Write, grow, consulKeys, consulSyntax, "Run any transaction of the HTTP API.", runConsulWrite, Walks, in("dangerous")),
		consulRow("grant", 6, Write, grow, noKeys, "milliseconds lock-delay-milliseconds RELEASE|DELETE description", "Create a lease as a session, and return its id.", runConsulGrant, NeedsCaller, ownRecords),
		consulRow("session", 3, Read, read, noKeys, "id", "Describe a lease as a session.", runConsulSession, NeedsCaller, ownRecords),
		consulRow("sessions", 2, ReadAll, read, noKeys, "", "Describe the user's leases as sessions.", runConsulSessions, NeedsCaller, ownRecords, Walks))),
}

func consulRow(name string, arity int, class Class, flags string, keys []keyRange, syntax, summary string, run func(Tx, [][]byte) Reply, options ...option) *Spec {
	return row("consul|"+name, arity, class, flags+" noscript", keys, "generic", "7.4.0", syntax, summary, run, append(options, differs("Redis lacks this command."))...)
}

const (
	consulOpArgs = 6
	maxConsulOps = 128 // as in Consul
	// maxConsulKeys and maxConsulBytes limit the keys of one reply. Commits wait while they are
	// looked up.
	maxConsulKeys  = 100_000
	maxConsulBytes = 32 << 20
)

// consulVerbs says what each verb does with its key.
var consulVerbs = map[string]Access{
	"get": reads, "get-or-empty": reads, "get-tree": reads | prefixed,
	"check-index": reads, "check-session": reads, "check-not-exists": looks,
	"set": overwrites, "cas": changes | creates, "lock": changes | creates, "unlock": changes,
	"delete": deletes, "delete-cas": takes, "delete-tree": deletes | prefixed,
}

var consulKeys = []keyRange{{next: func(args [][]byte, i int) (int, Access) {
	if i == 0 {
		i = 3 - consulOpArgs
	}
	if i += consulOpArgs; i >= len(args) {
		return 0, 0
	}
	return i, cmp.Or(consulVerbs[string(args[i-1])], changes) // the command refuses an unknown verb
}}}

// consulOp is one operation of a transaction.
type consulOp struct {
	verb         string
	access       Access
	key, value   []byte
	flags, index uint64
	session      []byte
}

// parseConsulOps ends the command unless allowed accepts the access of each operation.
func parseConsulOps(tx Tx, args [][]byte, allowed func(Access) bool) (ops []consulOp) {
	needFirstDatabase(tx)
	switch n := len(args) - 2; {
	case n%consulOpArgs != 0:
		panic(errSyntax)
	case n > maxConsulOps*consulOpArgs:
		panic(*refuseSize("the transaction", "it has %d operations, the limit is %d", n/consulOpArgs, maxConsulOps))
	}
	for a := range slices.Chunk(args[2:], consulOpArgs) {
		op := consulOp{verb: string(a[0]), key: a[1], value: a[2], session: a[5]}
		var known bool
		var badFlags, badIndex error
		op.access, known = consulVerbs[op.verb]
		op.flags, badFlags = strconv.ParseUint(string(a[3]), 10, 64)
		op.index, badIndex = strconv.ParseUint(string(a[4]), 10, 64)
		switch {
		case !known || !allowed(op.access):
			panic(Err(fmt.Sprintf("ERR CONSUL %s has no verb '%s'", strings.ToUpper(string(args[1])), Quote(a[0]))))
		case badFlags != nil || badIndex != nil:
			panic(errNotInteger)
		case len(op.key) == 0 && op.verb == "delete-tree":
			panic(*refuse("the prefix is empty: FLUSHDB deletes all keys of a database"))
		case len(op.key) == 0 && !op.access.Prefix():
			panic(*refuse("a key must have at least one byte"))
		}
		ops = append(ops, op)
	}
	return ops
}

// consulKey is a key with its attributes. A missing key has revision 0.
type consulKey struct {
	key, value []byte
	meta       Meta
	attributes
}

func (k *consulKey) exists() bool { return k.meta.Version != 0 }

func (k *consulKey) session() string {
	if k.lease == (leaseID{}) {
		return ""
	}
	return k.lease.String()
}

func (k *consulKey) heldBy(session []byte) bool {
	id, ok := parseLeaseID(session)
	return ok && k.lease == id && id != leaseID{}
}

// readConsulKey reads a key and its attributes at one moment. A change of the attributes rewrites
// the key, so they belong together if the key has the same revision before and after.
func readConsulKey(tx Tx, key []byte, withValue bool) consulKey {
	const attempts = 1000 // one takes microseconds, and a commit takes far longer
	k := consulKey{key: key}
	k.meta, _ = tx.Lookup(key)
	for range attempts {
		before := k.meta.Version
		if before == 0 {
			return consulKey{key: key}
		}
		k.attributes = attributesOf(tx, key)
		if withValue {
			k.value, k.meta, _ = fetchAny(tx, key)
		} else {
			k.meta, _ = tx.Lookup(key)
		}
		if withValue && k.meta.Kind == keyspace.Pieces {
			return readConsulPieces(tx, key)
		}
		if k.meta.Version == before {
			return k
		}
	}
	panic(*refuse("the key changes faster than it can be read"))
}

// readConsulPieces is readConsulKey for a key that has held a string in pieces.
func readConsulPieces(tx Tx, key []byte) consulKey {
	holdSnapshot(tx)
	k := readConsulKey(tx, key, false)
	if k.meta.Kind.IsString() {
		k.value, _, _ = fetch(tx, key)
	}
	return k
}

// consulRoom counts the keys of a reply.
type consulRoom struct{ keys, bytes int }

// take reports whether a further key fits. The first one always does.
func (r *consulRoom) take(size int) bool {
	r.keys, r.bytes = r.keys+1, r.bytes+size
	return r.keys == 1 || r.keys <= maxConsulKeys && r.bytes <= maxConsulBytes
}

func errConsulRoom() Reply {
	return *refuseSize("the answer", "the limit is %d keys and %d bytes; ask for less at a time", maxConsulKeys, maxConsulBytes)
}

func runConsulGet(tx Tx, args [][]byte) Reply {
	needFirstDatabase(tx)
	revision, keys := tx.Index(), make([]Reply, 0, len(args)-2)
	var room consulRoom
	for _, key := range args[2:] {
		k := readConsulKey(tx, key, true)
		if !room.take(len(key) + len(k.value)) {
			return errConsulRoom()
		}
		keys = append(keys, k.reply(true))
	}
	return consulGetReply(revision, keys)
}

// consulTxn collects the reply to a transaction.
type consulTxn struct {
	failures, results []Reply
	room              consulRoom
}

func (t *consulTxn) add(i int, op *consulOp, keys []consulKey, failure *ConsulFailure) {
	if failure != nil {
		failure.Op = i
		t.failures = append(t.failures, failure.reply())
		return
	}
	replies := make([]Reply, len(keys))
	for j := range keys {
		if !t.room.take(len(keys[j].key) + len(keys[j].value)) {
			panic(errConsulRoom())
		}
		replies[j] = keys[j].reply(op.returnsValue())
	}
	t.results = append(t.results, Array(replies...))
}

// returnsValue includes check-session, because the HTTP API needs the value to learn the revision
// of a write that is not applied yet.
func (op *consulOp) returnsValue() bool {
	return strings.HasPrefix(op.verb, "get") || op.verb == "check-session"
}

// examine evaluates an operation that reads one key.
func (op *consulOp) examine(k consulKey) (keys []consulKey, failure *ConsulFailure) {
	switch {
	case op.verb == "check-not-exists":
		if k.exists() {
			return nil, conditionFailed("key %s exists", op.name())
		}
		return nil, nil
	case !k.exists() && op.verb != "get-or-empty":
		return nil, conditionFailed("key %s doesn't exist", op.name())
	case op.verb == "check-index" && !op.matches(&k):
		return nil, conditionFailed("failed index check for key %s: it does not have the index %d", op.name(), op.index)
	case op.verb == "check-session" && !strings.EqualFold(k.session(), string(op.session)): // no session: nobody holds it
		return nil, conditionFailed("failed session check for key %s: it is not held by that session", op.name())
	case !k.meta.Kind.IsString() && strings.HasPrefix(op.verb, "get"):
		return nil, conditionFailed("key %s holds a %s, which only the Redis port can read", op.name(), k.meta.Kind)
	}
	return []consulKey{k}, nil
}

func (op *consulOp) name() string { return strconv.Quote(string(op.key[:min(len(op.key), maxQuoted)])) }

// matches reports whether the key has the index of the operation. Writes that are not applied yet
// all have the highest number, so that one matches nothing.
func (op *consulOp) matches(k *consulKey) bool {
	return k.meta.Version == op.index && int64(op.index) >= 0
}

// runConsulRead evaluates all operations at one moment.
func runConsulRead(tx Tx, args [][]byte) Reply {
	ops := parseConsulOps(tx, args, func(a Access) bool { return !a.Writes() })
	revision, found := walkConsulKeys(tx, ops)
	var t consulTxn
	for i := range ops {
		op := &ops[i]
		first, exists := slices.BinarySearchFunc(found, op.key, func(k consulKey, key []byte) int { return bytes.Compare(k.key, key) })
		if op.access.Prefix() {
			end := first
			for end < len(found) && bytes.HasPrefix(found[end].key, op.key) {
				end++
			}
			t.add(i, op, found[first:end], nil)
			continue
		}
		k := consulKey{key: op.key}
		if exists {
			k = found[first]
		}
		keys, failure := op.examine(k)
		t.add(i, op, keys, failure)
	}
	return t.reply(revision)
}

// keySpan is one key, or all keys with a prefix.
type keySpan struct {
	from   []byte
	prefix bool
}

func (s keySpan) has(key []byte) bool {
	return bytes.HasPrefix(key, s.from) && (s.prefix || len(key) == len(s.from))
}

// walkConsulKeys returns the keys that the operations name, in order and of one moment.
func walkConsulKeys(tx Tx, ops []consulOp) (revision uint64, keys []consulKey) {
	err := walkUntilWhole(func() (err error) {
		revision, keys, err = walkConsulRecords(tx, ops)
		return err
	})
	var room consulRoom
	for i := 0; i < len(keys) && err == nil; i++ {
		k := &keys[i]
		k.value, err = stringValue(tx, k.value, k.meta.Kind)
		fits := room.take(len(k.key) + len(k.value))
		if !fits {
			panic(errConsulRoom())
		}
	}
	if err != nil {
		panic(walkFailed(tx, err))
	}
	return revision, keys
}

// walkConsulRecords is one walk that jumps over the keys and over their attributes. The values that
// it returns are records.
func walkConsulRecords(tx Tx, ops []consulOp) (revision uint64, keys []consulKey, err error) {
	var spans []keySpan
	for _, op := range ops {
		spans = append(spans, keySpan{op.key, op.access.Prefix()}, keySpan{keyspace.AttributesOf(op.key), op.access.Prefix()})
	}
	slices.SortFunc(spans, func(a, b keySpan) int { return bytes.Compare(a.from, b.from) })
	var taken []consulKey
	var room, hiddenRoom consulRoom
	fits, ofAttributes := true, keyspace.AttributesOf(nil)
	revision, values, err := tx.Walk(nil, spans[0].from, func(key []byte, m Meta) Step {
		for len(spans) > 0 && !spans[0].has(key) && bytes.Compare(spans[0].from, key) < 0 {
			spans = spans[1:]
		}
		switch {
		case len(spans) == 0:
			return Step{Stop: true}
		case !spans[0].has(key):
			return Step{Seek: spans[0].from}
		case !keyspace.Reserved(key):
			fits = room.take(len(key) + m.ValueLen)
		case bytes.HasPrefix(key, ofAttributes):
			fits = hiddenRoom.take(len(key))
		case bytes.Compare(key, ofAttributes) < 0:
			return Step{Seek: ofAttributes}
		default:
			return Step{Seek: keyspace.PrefixEnd([]byte(keyspace.Prefix))}
		}
		taken = append(taken, consulKey{key: bytes.Clone(key), meta: m})
		return Step{Take: fits, Stop: !fits}
	})
	if err != nil {
		return 0, nil, err
	}
	if !fits {
		panic(errConsulRoom())
	}
	attributed := map[string]attributes{}
	for i, k := range taken {
		if key, hidden := bytes.CutPrefix(k.key, ofAttributes); hidden {
			attributed[string(key)] = parseAttributes(values[i])
		} else {
			k.value = values[i]
			keys = append(keys, k)
		}
	}
	for i := range keys {
		keys[i].attributes = attributed[string(keys[i].key)]
	}
	return revision, keys, nil
}

// runConsulWrite applies all operations or none.
func runConsulWrite(tx Tx, args [][]byte) Reply {
	prune := IsWord(args[1], "PRUNE")
	ops := parseConsulOps(tx, args, func(a Access) bool { return prune || !a.Writes() || !a.Prefix() })
	for i := range ops { // an expired key must stay deleted even if the transaction is taken back
		if !ops[i].access.Prefix() {
			tx.Lookup(ops[i].key)
		}
	}
	var t consulTxn
	var refused *Reply
	b := boundTransaction(tx)
	tx.Try(func() (keep bool) {
		refused = t.apply(b, ops)
		return refused == nil && b.refusal == nil && t.failures == nil
	})
	switch {
	case b.refusal != nil:
		return *b.refusal
	case refused != nil:
		return *refused
	}
	return t.reply(tx.Index())
}

// apply evaluates the operations, and returns the reply with which one of them has ended the
// command. Try must see that, or it would keep the writes before it.
func (t *consulTxn) apply(b *Bounded, ops []consulOp) (refused *Reply) {
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case Reply:
			refused = &reason
		default:
			panic(reason)
		}
	}()
	for i := range ops {
		keys, failure := ops[i].apply(b)
		t.add(i, &ops[i], keys, failure)
		if i+1 < len(ops) {
			if b.checkTime(); b.refusal != nil {
				break
			}
		}
	}
	return nil
}

func (op *consulOp) apply(tx Tx) (keys []consulKey, failure *ConsulFailure) {
	switch op.verb {
	case "get-tree":
		_, keys = walkConsulKeys(tx, []consulOp{*op})
		return keys, nil
	case "delete-tree":
		if r := runDelPrefix(tx, [][]byte{nil, op.key}); r.IsErr() {
			panic(r)
		}
		return nil, nil
	}
	k := readConsulKey(tx, op.key, op.returnsValue())
	switch {
	case !op.access.Writes():
		return op.examine(k)
	case op.verb == "delete-cas" && k.exists() && !op.matches(&k):
		return nil, conditionFailed("failed to delete key %s, index is stale", op.name())
	case op.verb == "delete", op.verb == "delete-cas":
		if k.exists() {
			must(tx.Delete(op.key))
			notify(tx, eventGeneric, "del", op.key)
		}
		return nil, nil
	}
	if failure := op.prepare(tx, &k); failure != nil {
		return nil, failure
	}
	k.flags = op.flags
	setAttributes(tx, op.key, k.attributes)
	must(tx.Put(op.key, op.value, 0))
	notify(tx, eventString, "set", op.key)
	k.meta, _ = tx.Lookup(op.key)
	return []consulKey{k}, nil
}

// prepare checks the condition of an operation that sets a key, and gives k its new session.
func (op *consulOp) prepare(tx Tx, k *consulKey) (failure *ConsulFailure) {
	switch op.verb {
	case "cas":
		if !op.matches(k) {
			return conditionFailed("failed to set key %s, index is stale", op.name())
		}
	case "unlock":
		if !k.heldBy(op.session) {
			return conditionFailed("failed to unlock key %s, lock isn't held, or is held by another session", op.name())
		}
		k.lease = leaseID{}
	case "lock":
		id, valid := parseLeaseID(op.session)
		if _, found := findLease(tx, id); !valid || !found {
			return &ConsulFailure{Reason: fmt.Sprintf("%s %q", invalidSession, Quote(op.session)), Code: ConsulInvalidSession}
		}
		switch {
		case k.lease == id:
		case k.lease != leaseID{}:
			return conditionFailed("failed to lock key %s, lock is already held", op.name())
		case lockDelayed(tx, op.key):
			return conditionFailed("failed to lock key %s due to lock delay", op.name())
		default:
			k.lease = id
			k.lockIndex++
		}
	}
	return nil
}

const (
	maxLockDelayMillis = 60_000 // as in Consul
	maxSessionBytes    = 4 << 10
)

// runConsulGrant begins a lease. With 0 milliseconds, it lasts until it is revoked.
func runConsulGrant(tx Tx, args [][]byte) Reply {
	needFirstDatabase(tx)
	l := lease{ttl: integer(args[2]), lockDelay: integer(args[3]), release: IsWord(args[4], "RELEASE"), data: args[5], owner: callerOf(args).User}
	switch {
	case !l.release && !IsWord(args[4], "DELETE"):
		return errSyntax
	case l.ttl != 0 && l.ttl < minLeaseMillis || l.ttl > maxLeaseMillis || l.lockDelay < 0 || l.lockDelay > maxLockDelayMillis:
		return errNotInteger
	case len(l.data) > maxSessionBytes:
		return *refuseSize("the description of the session", "the limit is %d bytes", maxSessionBytes)
	}
	grantLease(tx, &l)
	return BulkString(l.id.String())
}

func sessionsNow(tx Tx) sessionsVersion {
	needFirstDatabase(tx)
	revision := tx.Index()
	meta, _ := tx.Lookup(keyspace.LeaseCount)
	return sessionsVersion{revision, meta.Version}
}

func runConsulSession(tx Tx, args [][]byte) Reply {
	now := sessionsNow(tx)
	id, valid := parseLeaseID(args[2])
	if !valid {
		return Err(fmt.Sprintf("ERR '%s' is not the id of a session", Quote(args[2])))
	}
	l, found := findLease(tx, id)
	switch {
	case !found:
		return now.reply()
	case !l.usableBy(callerOf(args)):
		return Err("NOPERM the lease belongs to another user")
	}
	return now.reply(l)
}

func runConsulSessions(tx Tx, args [][]byte) Reply {
	now := sessionsNow(tx)
	var found []consulKey
	var room consulRoom
	fits := true
	_, values, err := tx.Walk(keyspace.Leases, keyspace.Leases, func(key []byte, m Meta) Step {
		fits, found = room.take(m.ValueLen), append(found, consulKey{key: bytes.Clone(key), meta: m})
		return Step{Take: fits, Stop: !fits}
	})
	switch {
	case err != nil:
		return walkFailed(tx, err)
	case !fits:
		return errConsulRoom()
	}
	var leases []lease
	who := callerOf(args)
	for i, k := range found {
		if l := parseLease(k.key, values[i], k.meta); l.usableBy(who) {
			leases = append(leases, l)
		}
	}
	return now.reply(leases...)
}

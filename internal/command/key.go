package command

// This file has DEL, EXISTS, TYPE, RENAME, MOVE, COPY, FLUSHALL, OBJECT and MEMORY.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

var keyRows = []*Spec{
	row("del", -2, Write, write, allKeys(deletes), "generic", "1.0.0", "key [key ...]", "Delete keys.", runDel, SkipsAbsent),
	row("delex", -2, Write, writeFast, oneKeyBy(delExAccess), "string", "8.4.0", "key [IFEQ comparison-value|IFNE comparison-value|IFREV revision]", "Delete a key if its value is, or is not, the given one, or if nobody has written it since GETREV.", runDelEx, differs("IFREV is new, and IFDEQ and IFDNE are missing.")),
	row("delifeq", 3, Write, writeFast, oneKey(takes), "string", "8.4.0", "key comparison-value", "Delete a key if its value is the given one; Valkey's name for DELEX key IFEQ.", runDelIfEq, differs("Redis lacks this command; Valkey has it.")),
	row("unlink", -2, Write, writeFast, allKeys(deletes), "generic", "4.0.0", "key [key ...]", "Delete keys; the same as DEL.", runDel, SkipsAbsent, differs("It does the same as DEL.")),
	row("exists", -2, Read, readFast, allKeys(looks), "generic", "1.0.0", "key [key ...]", "Count the keys that exist.", runExists),
	row("touch", -2, Read, readFast, allKeys(looks), "generic", "3.2.1", "key [key ...]", "Count the keys that exist; the same as EXISTS.", runExists, differs("Keys have no access time.")),
	row("type", 2, Read, readFast, oneKey(looks), "generic", "1.0.0", "key", "Return the type of a value: string, list, hash, set, zset, stream, or none.", runType),
	row("rename", 3, Write, write, twoKeys(takes|logged, overwrites), "generic", "1.0.0", "key newkey", "Give a key another name.", runRename),
	row("renamenx", 3, Write, writeFast, twoKeys(takes|logged, inserts), "generic", "1.0.0", "key newkey", "Give a key another name that does not exist yet.", runRenameNX),
	row("copy", -3, Write, grow, twoKeys(reads|logged, overwrites), "generic", "6.2.0", "source destination [DB destination-db] [REPLACE]", "Copy a value to another key.", runCopy, differs("A collection of more than 512 MiB is not copied.")),
	row("move", 3, Write, writeFast, oneKey(changes|logged), "generic", "1.0.0", "key db", "Move a key to another database.", runMove),
	explained(container(row("object", -2, Connection, "", noKeys, "generic", "2.2.3", "subcommand [argument ...]", "Tell how a value is kept.", nil, differs("FREQ and IDLETIME are missing.")),
		row("object|encoding", 3, Read, read, subKey(looks), "generic", "2.2.3", "key", "Name the encoding that Redis would choose.", runObjectEncoding, differs("The answer follows from the value alone, not from the commands that made it.")),
		row("object|refcount", 3, Read, read, subKey(looks), "generic", "2.2.3", "key", "Count the references to a value.", runObjectRefCount, differs("The answer is always 1.")))),
	explained(container(row("memory", -2, Connection, "", noKeys, "server", "4.0.0", "subcommand [argument ...]", "Tell how much memory is used.", nil, differs("MALLOC-STATS and PURGE are missing.")),
		row("memory|doctor", 2, Server, "", noKeys, "server", "4.0.0", "", "Say in words whether this node has enough memory.", nil),
		row("memory|stats", 2, Server, "", noKeys, "server", "4.0.0", "", "Tell what takes this node's memory.", nil, differs("It has the fields of Redis that apply to raftcask. The data set is the index of the keys, because values are on disk.")),
		row("memory|usage", -3, Read, read, subKey(looks), "server", "4.0.0", "key [SAMPLES count]", "Tell how many bytes a key takes, in memory and on disk.", runMemoryUsage, differs("The answer includes the bytes on disk. SAMPLES has no effect.")))),
	row("flushdb", -1, Write, write, noKeys, "server", "1.0.0", "[ASYNC|SYNC]", "Delete all keys of the database.", runFlushDB, Audited, Administration, differs("ASYNC and SYNC make no difference: it returns at once, and the memory is freed later.")),
	row("flushall", -1, Write, write, noKeys, "server", "1.0.0", "[ASYNC|SYNC]", "Delete all keys of all databases.", runFlushAll, Audited, Administration, differs("ASYNC and SYNC make no difference.")),
}

// runDel also serves UNLINK. Redis has both, because its DEL waits until the memory is freed.
func runDel(tx Tx, args [][]byte) Reply {
	var n int64
	for _, key := range args[1:] {
		if _, found := tx.Lookup(key); found {
			must(tx.Delete(key))
			notify(tx, eventGeneric, "del", key)
			n++
		}
	}
	return Int(n)
}

func delExAccess(args [][]byte) Access {
	if len(args) == 2 {
		return deletes
	}
	return takes // a condition reveals something about the value
}

// runDelEx deletes a key if its value meets a condition.
func runDelEx(tx Tx, args [][]byte) Reply {
	o := parseSetOptions(args[2:])
	switch {
	case len(args) == 2:
		return runDel(tx, args)
	case len(args) != 4 || o.condition < ifEqual:
		return errSyntax
	}
	return deleteIf(tx, args[1], o)
}

func runDelIfEq(tx Tx, args [][]byte) Reply {
	return deleteIf(tx, args[1], setOptions{condition: ifEqual, expected: args[2]})
}

func deleteIf(tx Tx, key []byte, o setOptions) Reply {
	if old := o.look(tx, key); !old.found || !old.holds {
		return Int(0)
	}
	return deleteFound(tx, key, true, Int(1))
}

// runExists also serves TOUCH, because keys have no access time here.
func runExists(tx Tx, args [][]byte) Reply {
	n, err := tx.Count(args[1:])
	must(err)
	return Int(int64(n))
}

func runType(tx Tx, args [][]byte) Reply {
	return aboutKey(tx, args[1], Simple("none"), func(m Meta) Reply { return Simple(m.Kind.String()) })
}

func runRename(tx Tx, args [][]byte) Reply {
	if bytes.Equal(args[1], args[2]) {
		return aboutKey(tx, args[1], errNoKey, func(Meta) Reply { return OK() })
	}
	refuseLeased(tx, args[1])
	return rename(tx, args, true, OK())
}

func runRenameNX(tx Tx, args [][]byte) Reply {
	refuseLeased(tx, args[1])
	return rename(tx, args, false, Int(1))
}

func rename(tx Tx, args [][]byte, replace bool, done Reply) Reply {
	if _, found := tx.Lookup(args[1]); !found {
		return errNoKey
	}
	if _, taken := tx.Lookup(args[2]); taken && !replace {
		return Int(0)
	}
	moveValue(tx, args[1], tx, args[2])
	notify(tx, eventGeneric, "rename_from", args[1])
	notify(tx, eventGeneric, "rename_to", args[2])
	return done
}

func runMove(tx Tx, args [][]byte) Reply {
	key, to := args[1], inDatabase(tx, databaseIndex(args[2]))
	if databaseOf(to) == databaseOf(tx) {
		return errSameObject
	}
	checkKeyFits(to, key)
	refuseLeased(tx, key)
	_, found := tx.Lookup(key)
	if _, taken := to.Lookup(key); taken || !found {
		return Int(0)
	}
	moveValue(tx, key, to, key)
	notify(tx, eventGeneric, "move_from", key)
	notify(to, eventGeneric, "move_to", key)
	return Int(1)
}

// moveValue gives an existing value and its expiry to another key, and replaces what that key has.
// The nodes of a collection stay where they are.
func moveValue(from Tx, source []byte, to Tx, destination []byte) {
	value, meta, _ := fetchToMove(from, source)
	if meta.Kind == keyspace.String {
		must(to.Put(destination, value, meta.ExpireAt))
		must(from.Delete(source))
		return
	}
	discardValue(to, destination, meta.Kind)
	rewrite(to, destination, value, meta.ExpireAt, meta.Kind)
	deleteHead(from, source, meta.Kind)
	if meta.Kind.Type() == keyspace.Hash {
		adoptHash(to, destination)
	}
}

var errSameObject = Err("ERR source and destination objects are the same")

func runCopy(tx Tx, args [][]byte) Reply {
	replace, to := false, tx
	for i := 3; i < len(args); i++ {
		switch {
		case IsWord(args[i], "REPLACE"):
			replace = true
		case IsWord(args[i], "DB") && i+1 < len(args):
			i++
			to = inDatabase(tx, databaseIndex(args[i]))
		default:
			return errSyntax
		}
	}
	if bytes.Equal(args[1], args[2]) && databaseOf(to) == databaseOf(tx) {
		return errSameObject
	}
	checkKeyFits(to, args[2])
	_, found := tx.Lookup(args[1])
	if _, taken := to.Lookup(args[2]); !found || taken && !replace {
		return Int(0)
	}
	if value, meta, _ := fetchToMove(tx, args[1]); meta.Kind == keyspace.String {
		must(to.Put(args[2], value, meta.ExpireAt))
	} else {
		copyCollection(tx, args[1], to, args[2], meta)
	}
	notify(to, eventGeneric, "copy_to", args[2])
	return Int(1)
}

// databaseIndex reads the number of a database, or ends the command.
func databaseIndex(arg []byte) int {
	if bad := CheckDBIndex(arg); bad != nil {
		panic(*bad)
	}
	return int(integer(arg))
}

func checkFlushOptions(args [][]byte) {
	if len(args) > 2 || (len(args) == 2 && !IsWord(args[1], "ASYNC") && !IsWord(args[1], "SYNC")) {
		panic(errSyntax)
	}
}

// runFlushAll deletes all keys with one record in the log, so ASYNC and SYNC make no difference.
func runFlushAll(tx Tx, args [][]byte) Reply {
	checkFlushOptions(args)
	if _, found := tx.Lookup(keyspace.EtcdState); found {
		return flushEachScope(tx)
	}
	code, codeValues, few := fewCodeRecords(tx)
	if !few {
		return flushEachScope(tx)
	}
	kept := map[int][]byte{}
	for i, key := range Reserved {
		if value, _, found := fetch(tx, key); found {
			kept[i] = value
		}
	}
	must(tx.Clear())
	for i, value := range kept {
		must(tx.Put(Reserved[i], value, 0))
	}
	for i, key := range code {
		writeKind(tx, key, codeValues[i], 0, keyspace.String)
	}
	return OK()
}

// fewCodeRecords returns the records of scripts and libraries, if they are so few that FLUSHALL can
// write them again.
func fewCodeRecords(tx Tx) (keys, values [][]byte, few bool) {
	const mostRecords, mostBytes = 1000, 4 << 20
	_, scripts := tx.Lookup(keyspace.ScriptQueue)
	if _, libraries := tx.Lookup(keyspace.Libraries); !scripts && !libraries {
		return nil, nil, true
	}
	prefix, size := []byte(keyspace.CodePrefix), 0
	_, values, err := inDatabase(tx, 0).Walk(prefix, prefix, func(key []byte, m Meta) Step {
		keys, size = append(keys, bytes.Clone(key)), size+m.ValueLen
		few = len(keys) <= mostRecords && size <= mostBytes
		return Step{Take: few, Stop: !few}
	})
	return keys, values, few && err == nil
}

// OBJECT and MEMORY USAGE describe how a value is stored.

// maxEmbedded is the length up to which Redis stores a string in one piece with its header.
const maxEmbedded = 44

// encodings has what Redis calls a small and a large collection of each type.
var encodings = map[keyspace.Kind]string{
	keyspace.Pieces: "raw",

	keyspace.List: "listpack", keyspace.List | keyspace.HasNodes: "quicklist",
	keyspace.Hash: "listpack", keyspace.Hash | keyspace.HasNodes: "hashtable",
	keyspace.Set: "listpack", keyspace.Set | keyspace.HasNodes: "hashtable",
	keyspace.SortedSet: "listpack", keyspace.SortedSet | keyspace.HasNodes: "skiplist",
	keyspace.Stream: "stream", keyspace.Stream | keyspace.HasNodes: "stream",
}

// runObjectEncoding returns an encoding that Redis might choose.
func runObjectEncoding(tx Tx, args [][]byte) Reply {
	if meta, _ := tx.Lookup(args[2]); meta.Kind.IsString() && meta.ValueLen > maxEmbedded {
		return BulkString("raw")
	}
	value, meta, found := fetchAny(tx, args[2])
	_, isInt := ParseInt(value)
	switch {
	case !found:
		return Nil()
	case meta.Kind == keyspace.Hash && len(openCollection(tx, args[2], keyspace.Hash).Extra) > 0:
		return BulkString("listpackex") // a field has had a time
	case meta.Kind.Collection():
		return BulkString(encodings[meta.Kind])
	case isInt:
		return BulkString("int")
	case len(value) > maxEmbedded:
		return BulkString("raw")
	}
	return BulkString("embstr")
}

func runObjectRefCount(tx Tx, args [][]byte) Reply {
	return aboutKey(tx, args[2], Nil(), func(Meta) Reply { return Int(1) }) // no two keys share a value
}

// aboutKey describes a key without reading its value. missing is the reply if there is no such key.
func aboutKey(tx Tx, key []byte, missing Reply, describe func(Meta) Reply) Reply {
	meta, found := tx.Lookup(key)
	if !found {
		return missing
	}
	return describe(meta)
}

// recordOverhead is roughly the space that a key takes besides the bytes of the key and the value:
// 40 bytes in memory, and 40 on disk.
const recordOverhead = 80

func runMemoryUsage(tx Tx, args [][]byte) Reply {
	for i := 3; i < len(args); i += 2 {
		if !IsWord(args[i], "SAMPLES") || i+1 == len(args) {
			return errSyntax
		}
		if integer(args[i+1]) < 0 {
			return errSyntax
		}
	}
	holdSnapshot(tx)
	return aboutKey(tx, args[2], Nil(), func(m Meta) Reply {
		size := int64(len(args[2]) + m.ValueLen + recordOverhead)
		switch {
		case m.Kind == keyspace.Pieces:
			size += stringNodeBytes(openString(tx, args[2]))
		case m.Kind&keyspace.HasNodes != 0:
			size += nodeBytes(openCollection(tx, args[2], m.Kind.Type()))
		}
		return Int(size)
	})
}

// stringNodeBytes returns the space that a string takes besides its head.
func stringNodeBytes(s openedString) int64 {
	if s.pieces == nil {
		return s.length + recordOverhead
	}
	return int64(s.nodes.Len()) * (tree.PieceBytes + recordOverhead)
}

// nodeBytes estimates the space that the nodes of a collection take, from a few of its items.
func nodeBytes(c *collection) int64 {
	items := c.ItemBytes()
	return items + min(items/768+1, int64(c.Len()))*recordOverhead // a leaf has about 768 bytes
}

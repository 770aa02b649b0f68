package command

// The databases 1 to 15 are hidden keys (keyspace.InDatabase). Call.Run gives a command a Tx that
// translates its keys, so commands know nothing of databases. This file has that Tx, and FLUSHDB.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// database is the Tx of one of the databases 1 to 15. Hidden keys, such as nodes, belong to no
// database and pass unchanged. No other Tx wraps a database.
type database struct {
	Tx
	number int
}

// inDatabase returns the Tx of a database. The given tx may show any database.
func inDatabase(tx Tx, number int) Tx {
	if d, ok := tx.(*database); ok {
		tx = d.Tx
	}
	if number == 0 {
		return tx
	}
	return &database{WithoutStrays(tx), number}
}

// enterDatabase returns the Tx of the call's database.
func (c *Call) enterDatabase(tx Tx) Tx {
	tx = inDatabase(tx, c.DB)
	for i := range c.Spec.KeysOf(c.Args) {
		checkKeyFits(tx, c.Args[i])
	}
	return tx
}

// checkKeyFits ends the command if a key is too long for the database that tx shows.
func checkKeyFits(tx Tx, key []byte) {
	if most := MaxKeyBytes - keyspace.DatabaseOverhead; len(key) > most && databaseOf(tx) != 0 {
		panic(*refuse("the key of %d bytes is too long, the limit outside database 0 is %d", len(key), most))
	}
}

// databaseOf returns the number of the database that tx shows.
func databaseOf(tx Tx) int { return tx.Database() }

// storedKey returns a client's key as the store has it.
func storedKey(tx Tx, key []byte) []byte { return keyspace.InDatabase(databaseOf(tx), key) }

func (d *database) stored(key []byte) []byte {
	if keyspace.Reserved(key) {
		return key
	}
	return keyspace.InDatabase(d.number, key)
}

func (d *database) allStored(keys [][]byte) [][]byte {
	stored := make([][]byte, len(keys))
	for i, key := range keys {
		stored[i] = d.stored(key)
	}
	return stored
}

func (d *database) Database() int                              { return d.number }
func (d *database) Lookup(key []byte) (Meta, bool)             { return d.Tx.Lookup(d.stored(key)) }
func (d *database) Get(key []byte) ([]byte, Meta, bool, error) { return d.Tx.Get(d.stored(key)) }
func (d *database) Count(keys [][]byte) (int, error)           { return d.Tx.Count(d.allStored(keys)) }
func (d *database) Delete(key []byte) error                    { return d.Tx.Delete(d.stored(key)) }

func (d *database) GetPart(key []byte, from, to int) ([]byte, Meta, bool, error) {
	return d.Tx.GetPart(d.stored(key), from, to)
}

func (d *database) WrittenSince(key []byte, index uint64) bool {
	return d.Tx.WrittenSince(d.stored(key), index)
}

func (d *database) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	return d.Tx.GetAll(d.allStored(keys), maxBytes)
}

func (d *database) Put(key, value []byte, expireAt int64) error {
	return d.Tx.Put(d.stored(key), value, expireAt)
}

func (d *database) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	return d.Tx.Write(d.stored(key), value, expireAt, kind)
}

func (d *database) Scan(cursor uint64, count int, fn func(key []byte, m Meta)) (next uint64) {
	return d.Tx.Scan(cursor, count, func(stored []byte, m Meta) {
		if db, key, _ := keyspace.SplitDatabase(stored); db == d.number {
			fn(key, m)
		}
	})
}

func (d *database) Walk(prefix, from []byte, visit func(key []byte, m Meta) Step) (revision uint64, values [][]byte, err error) {
	return d.Tx.Walk(keyspace.InDatabase(d.number, prefix), keyspace.InDatabase(d.number, from), func(stored []byte, m Meta) Step {
		step := visit(stored[keyspace.DatabaseOverhead:], m)
		if step.Seek != nil {
			step.Seek = keyspace.InDatabase(d.number, step.Seek)
		}
		return step
	})
}

// fewKeys is how many keys FLUSHDB deletes one by one, which takes about 10 ms. The sweep after a
// marker looks at the keys of all databases, and a test suite may flush a hundred times a second.
const fewKeys = 2000

// runFlushDB deletes the keys of one database.
func runFlushDB(tx Tx, args [][]byte) Reply {
	checkFlushOptions(args)
	db, counts := databaseOf(tx), tx.KeysByDatabase()
	own := counts[db]
	counts[db] = 0
	others := flushDeliveries(tx, func(other int) bool { return other == db })
	alone := counts == [keyspace.Databases]int{} && !others
	switch {
	case alone && db == 0:
		return runFlushAll(tx, args)
	case own == 0:
		return OK()
	case own <= threshold.Count(fewKeys):
		if keys, more, err := keysWithPrefix(tx, nil, threshold.Count(fewKeys)); err == nil && !more {
			sign := keyspace.Scope(db).Sign() // the entry keeps only the delete
			must(tx.Write(sign, nil, 0, keyspace.String))
			must(tx.Delete(sign))
			return deleteEach(tx, keys)
		}
	}
	must(tx.Flush(keyspace.Scope(db)))
	return OK()
}

// flushEachScope is FLUSHALL beside etcd's keys or many scripts, which Clear would delete too.
func flushEachScope(tx Tx) Reply {
	flushDeliveries(tx, func(int) bool { return true })
	for scope := range keyspace.Scopes { // leases last, because deleting a key changes its lease
		must(tx.Flush(scope))
	}
	return OK()
}

func deleteEach(tx Tx, keys [][]byte) Reply {
	for _, key := range keys {
		must(tx.Delete(key))
	}
	return OK()
}

// keysWithPrefix returns the first keys with a prefix: at most limit, and at most maxDeletedBytes.
func keysWithPrefix(tx Tx, prefix []byte, limit int) (keys [][]byte, more bool, err error) {
	room := maxDeletedBytes
	_, _, err = walkVisible(tx, prefix, nil, func(key []byte, _ Meta) Step {
		if more = len(keys) == limit || len(key) > room; !more {
			keys, room = append(keys, bytes.Clone(key)), room-len(key)
		}
		return Step{Stop: more}
	})
	return keys, more, err
}

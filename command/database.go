package command

import "github.com/raftcask/raftcask/internal/keyspace"

// databaseOf returns the number of the database that tx shows.
func databaseOf(tx Tx) int {
	if d, ok := as[interface{ database() int }](tx); ok {
		return d.database()
	}
	return 0
}

// storedKey returns the key under which the store has a key of tx.
func storedKey(tx Tx, key []byte) []byte {
	if keyspace.Reserved(key) {
		return key
	}
	return keyspace.InDatabase(databaseOf(tx), key)
}

// databaseCounter is a Tx that can hold the databases 1 to 15.
type databaseCounter interface {
	KeysByDatabase() [keyspace.Databases]int
}

// Package bitcask is an embedded, durable key-value store: an append-only log on disk, and an index
// of it in memory. A write is one append, and a read is one lookup and one read of the disk.
//
//	db, err := bitcask.Open("data", nil)
//	err = db.Put([]byte("greeting"), []byte("hello"))
//	value, err := db.Get([]byte("greeting"))
//	err = db.Delete([]byte("greeting"))
//	err = db.Close()
//
// These are the usual calls. Each has an example.
//
//   - [Open] and [Store.Close] begin and end the use of a directory.
//   - [Store.Put], [Store.PutWithTTL] and [Store.Delete] change one key.
//   - [Store.Get] reads a value, and [Store.GetInto] does so without allocating.
//   - [Store.TTL] tells when a key expires, and [Tx.TTL] lets a transaction keep that.
//   - [Store.Update] reads and changes several keys in a transaction: all or none.
//   - [Store.View] reads several keys as they were at one moment.
//   - [Tx.Ascend] and [Tx.Descend] loop over a range of keys, and a [Tx.Cursor] moves freely.
//   - [Store.Range] visits the keys with a prefix in order, and [Store.Scan] as they lie on disk.
//   - [Store.Sync] makes writes durable if [Options.Durability] does not.
//   - [Store.Merge] frees the space of old values now, instead of in the background.
//   - [Store.Backup] copies a store that is in use.
//
// # Durability
//
// By default a write is on disk when the call returns. Concurrent writers share one fdatasync. A
// checksum covers every byte: if the disk changes one, reading it returns [ErrCorrupt]. After a
// failed sync, nobody knows what is on disk, so the store takes no more writes ([ErrPoisoned]).
//
// A full disk gives [ErrNoSpace]. While the process has too many open files, a call that must open
// one returns the system's error, EMFILE or ENFILE. In both cases the write is not applied, reads
// go on, and writes work again as soon as the shortage ends.
//
// # Ownership of slices
//
// Writes copy their keys and values. Reads, loops and cursors return copies, which the caller may
// keep and change. Only the slices that [Store.Scan] passes to its function are valid for no longer
// than that call.
//
// # Limits
//
// Keys have 1 to 65,535 bytes. All of them are in memory, outside the garbage-collected heap. Each
// takes 33 to 37 bytes in addition to the key itself, and up to 9 more in a store with less than
// half a million keys. Values have up to 8 MiB, or up to 64 MiB with [Options.MaxValueBytes]. One
// process writes to a store at a time.
//
// Gets read a value through a memory map only if the page cache has it. So a disk that hangs stops
// only the goroutines that use it, unless the system has just evicted such a page, or
// [Options.MapWrites] is set.
//
// # Looking at a store, and copying it
//
// [OpenReadOnly], [Verify] and [Salvage] read a store that is closed or that another process has
// open. They take no lock and change nothing. Given a backup directory, Verify checks all
// generations, and the others read the newest.
//
// # Background work
//
// An open store has goroutines that merge segments, delete expired keys and look for damage. Close
// ends them. Importing the package registers nothing globally.
package bitcask

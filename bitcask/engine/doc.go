// Package engine implements the Bitcask: an append-only log on disk, and an index of it (the
// keydir) in memory. A write is one append, a read is one lookup and one read of the disk.
//
// Applications import the package bitcask, which shows the part that they need, and documents it.
// This package also has what Raft and the nodes of a cluster need. Any release may change it.
//
//	store, err := engine.Open("data", &engine.Options{Replicated: true})
//	err = store.Append(entries) // durable
//	err = store.Commit(index)   // visible
//	value, item, err := store.Read(key, maxBytes)
//	err = store.Close()
//
// # Under a consensus protocol
//
// An embedded store numbers its entries itself, and commits each entry when it is written. With
// Options.Replicated, a consensus protocol such as Raft does both. Append makes entries durable but
// not visible. Commit makes them visible without any I/O. TruncateAfter drops uncommitted entries.
// Entry reads an entry of the log. The replicated log and the stored data are the same bytes,
// written once.
//
// An entry has an index, a term and a kind. A data entry names the term in which it is valid. If
// the entry is stored in another term, it has no effect.
//
// # Files
//
//	LOCK           held by the process that has the store open; never removed
//	MANIFEST       names the segments that belong to the store; replaced as a whole
//	00000007.seg   a segment: log entries, or merged records
//	00000007.hint  the keys of a sealed segment, for a faster Open; can be made again
//	RESERVE        no data: room for a merge on a full disk; may be missing
//	RESERVE-LOG    no data: room for deletes and elections on a full disk; may be missing
//	incoming-*     a checkpoint being received
//
// Segment ids are never used twice. The package comment of internal/disk describes the formats,
// and bitcask/DESIGN.md has the reasons for the design.
//
// # What is assumed, and what is not
//
// After a power loss, any sector of 512 bytes that was not synced may be missing, even if later
// ones are there. A new file may be missing if its directory was not synced. A CRC covers every
// byte: if the disk changes synced bytes, reading them returns ErrCorrupt. After a failed fsync,
// nobody knows what is on disk. The store is then poisoned: it takes no more writes.
//
// The newest segment may end with bytes that are not a frame. If the manifest or a later frame says
// that these bytes were synced, no crash can have left them: they are damage, and Open returns
// ErrCorrupt. Otherwise they are a torn write, and Open cuts them off.
//
// # Looking at a store, and copying it
//
// OpenReadOnly, Verify, Dump, Salvage and Backup read a store that is closed or that another
// process has open. They take no lock and change nothing. The files that a manifest names never
// change, except at the end of the active segment. If a merge removes a file before a reader has
// opened it, the reader starts again with the newer manifest. Each frame header has a CRC of its
// own, so readers can find the frames behind a damaged one.
//
// Each Backup adds a generation to its directory. A generation has the same files as a store, and
// its manifest has a saved checkpoint named "backup". It gets its name last, so an interrupted
// backup adds none. Given a backup directory, Verify checks all generations, and the other
// functions read the newest.
//
// # Goroutines
//
// Open starts one goroutine for hints and merges, and one for the scrub, which looks for damage in
// sealed segments. A replicated store has one more, which records in the manifest how far the log
// is committed; other stores have one that deletes expired keys. A store that does not sync each
// write has one that syncs in the background. Close ends these goroutines and waits for them.
// Then it does the work that is overdue (see [Store.Close]).
package engine

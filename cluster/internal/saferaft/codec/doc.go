// Package codec has the forms in which entries and snapshots travel between nodes. It knows no
// connections.
//
//	entries.go   the binary form of AppendEntries
//	parts.go     below that level, large entries in parts
//	snapshot.go  snapshots, compressed where that is faster
package codec

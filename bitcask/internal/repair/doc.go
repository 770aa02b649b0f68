// Package repair checks the files of a store, lists their contents, and copies what can still be
// read from a damaged store into a new one. It takes no lock, and never changes the store that it
// reads.
//
// The public functions are engine.Verify, engine.Dump and engine.Salvage.
package repair

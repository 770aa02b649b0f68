// Package architecture checks which package imports which.
//
// The packages of this module form layers (ARCHITECTURE.md). For example, the engine knows nothing
// of Raft. The table in the test says what each package may import, and why. The test fails if a
// package has no row, if it imports something else, or if a row has no package.
package architecture

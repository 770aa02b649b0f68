// Package architecture checks which package imports which.
//
// The packages of this module form layers (ARCHITECTURE.md), and every import points down
// (layers_test.go). Within that order, rules_test.go says what each package may import, and why.
// For example, the engine knows nothing of Raft. The test fails if a package has no row, if it
// imports something else, or if a row has no package.
package architecture

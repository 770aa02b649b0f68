//go:build !unix

package wire

// writeNow writes nothing, so the drainer writes everything. Nodes do not run on these systems, but
// the tests of the SDK do.
func writeNow(uintptr, [][]byte) (taken int, err error) { return 0, nil }

// Package releases tests the two promises of docs/compatibility.md: what a release offered to
// programs is still there, and what it stored opens whole.
//
// The tests need neither git nor old programs. Each release has left two files in testdata:
//
//	RELEASE/offers.txt    one line for each name that it offered: a kind, a tab, and the name
//	RELEASE/data.tar.gz   a cluster, backups and embedded stores that it wrote, and their contents
//
// TestRecord makes them from a checkout of the release (CONTRIBUTING.md). After that they never
// change. testdata/exceptions.txt lists what cannot be kept, with the reasons. testdata/go.mod
// keeps all these files out of the archive that go get downloads, so the tests need a clone.
package releases

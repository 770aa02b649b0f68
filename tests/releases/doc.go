// Package releases tests the second promise of docs/compatibility.md: what a release stored opens
// whole.
//
// The tests of the data need neither git nor old programs. Each release has left the file
// testdata/RELEASE/data.tar.gz: a cluster, backups and embedded stores that it wrote, and their
// contents. TestRecord makes that file from a checkout of the release (CONTRIBUTING.md). After that
// it never changes. testdata/go.mod keeps these files out of the archive that go get downloads, so
// the tests need a clone.
package releases

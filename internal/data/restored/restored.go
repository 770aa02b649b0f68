// Package restored declares that a data directory comes from a volume snapshot or a copy.
// "raftcask cask mark-restored" writes the declaration, and package cluster acts on it.
package restored

// Evidence is the datadir.Identity.SetBack of such a directory. It is stored, so it must not change.
const Evidence = "an operator has marked it as restored"

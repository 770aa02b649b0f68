package main

// The keys of etcd's API.
var etcdChanges = []change{
	// A user with all rights on Redis's keys reads a cluster's secrets.
	{"etcd-in-all-commands", "internal/command/acl TestRightsOnRedisGiveNoneOnEtcd", `app with \+@all ~\* may run ETCD GET key: true`, edits{
		{"internal/command/acl/rules.go", `spec.Is(command.Explicit) &&`, `false &&`},
	}},
	// A read fails or misses a key, because the sweep has deleted the version that it needs.
	{"etcd-read-beside-sweep", "internal/data/mvcc TestReadBesideTheSweepMissesNoKey", `at revision`, edits{
		{"internal/data/mvcc/range.go", `now.horizon > max(revision, s.horizon)`, `false`},
	}},
	// A cluster that is restored from before its first write gives revisions out again.
	{"etcd-revision-after-restore", "internal/data/mvcc TestFirstWriteAfterARestoreGivesNoRevisionAgain", `the first write has revision 2,`, edits{
		{"internal/data/mvcc/mvcc.go", `s.State == unwritten &&`, `false &&`},
	}},
}

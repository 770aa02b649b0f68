// Package datadir manages a node's data directory: the node's identity, its term and vote, and its
// data. It refuses a directory from which no node may start, because the node would vote twice, or
// would forget what it has acknowledged. Tools use this package without a running node:
//
//	var machine datadir.Computer
//	lock, err := datadir.Lock(fs, dir)                 // one process at a time
//	r, err := machine.Inspect(dir)                     // what a stopped node has
//	r, err = machine.Recover(dir)                      // makes a new cluster from one node's data
//	r, err = machine.Restore(ctx, backup, dir, "n1")   // makes a new cluster from a backup
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// The files:
//
//	<dir>/LOCK                    held by the process that uses the directory
//	<dir>/identity.json           ids of the node and the cluster, promises to other founders
//	<dir>/peers.json              addresses of the last known members
//	<dir>/address.json            the advertised host, if the node chose it (package ownhost)
//	<dir>/default-user            a hash of the password in the node's settings (package accounts)
//	<dir>/marks                   how far the committed log of each member has come (watermarks.go)
//	<dir>/groups/0000/cask        the engine: Raft log and data in one
//	<dir>/groups/0000/raft.db     Raft's term and vote (package votes)
//	<dir>/groups/0000/clock.json  the cluster's time, and the uptime at that time (package clock)
package datadir

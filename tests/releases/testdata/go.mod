// This file makes the folder a module of its own, so that go get does not download the data of
// every release. Nothing builds or imports this module.
module github.com/raftcask/raftcask/tests/releases/testdata

go 1.27

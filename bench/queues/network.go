package main

import (
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
)

type host = netns.Host

const (
	servers           = netns.Servers
	producerHost host = 3
	workerHost   host = 4
	proxyHost    host = 5

	// trip is the round trip between two servers.
	trip = 2 * time.Millisecond
)

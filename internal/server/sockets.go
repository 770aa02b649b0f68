package server

import (
	"log/slog"
	"time"

	"github.com/raftcask/raftcask/internal/sys/network"
)

// restartStopTime is how long the parts may take to stop for an internal restart. It leaves room
// for the handover, and for the 10 s in which running commands may finish.
const restartStopTime = handOverTime + 15*time.Second

// cutOff closes the node's sockets for good, without waiting for its disk, its log or its handlers.
// Clients and peers see a crash, and go to other nodes.
func (v *supervisor) cutOff() {
	v.current.Load().stopping.Store(true)
	v.sockets().CutOff()
}

// closeSocketsIfStuck releases the clients unless done is called within restartStopTime, because a
// damaged disk may also hang. The node may open new sockets when done has returned.
func (v *supervisor) closeSocketsIfStuck(log *slog.Logger) (done func()) {
	closed := make(chan struct{})
	overdue := time.AfterFunc(restartStopTime, func() {
		defer close(closed)
		v.current.Load().stopping.Store(true)
		v.sockets().CloseAll()
		log.Warn("the node is slow to stop for its internal restart, so it has closed all connections; check its disk", "after", restartStopTime)
	})
	return func() {
		inTime := overdue.Stop()
		if !inTime {
			<-closed
		}
	}
}

// sockets returns the network that Start has put into the configuration.
func (v *supervisor) sockets() *network.Sockets { return network.Track(v.cfg.Host.Network) }

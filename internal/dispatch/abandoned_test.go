package dispatch

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

const gone = "(error) TRYAGAIN not applied: the client has closed its side"

// fakeSocket answers what package rawtcp asks the kernel.
type fakeSocket struct {
	net.Conn
	closed   bool
	inputAge time.Duration
}

func (s fakeSocket) PeerHasClosed() bool { return s.closed }

func (s fakeSocket) SendQueue() (rawtcp.SendQueue, bool) {
	return rawtcp.SendQueue{InputAge: s.inputAge}, true
}

func connectBy(t *testing.T, d *Dispatcher, socket fakeSocket) *tester {
	c := connectFrom(t, d, Origin{Addr: somewhere, Disconnect: func() { t.Error("the client is disconnected") }})
	c.Socket = socket
	return c
}

func TestThawedNodeRefusesOnlyWritesThatWereAbandoned(t *testing.T) {
	for name, test := range map[string]struct {
		socket     fakeSocket
		line, want string
	}{
		"the client waits":      {fakeSocket{inputAge: time.Minute}, "SET k v", "OK"},
		"it has closed":         {fakeSocket{closed: true, inputAge: time.Minute}, "SET k v", gone},
		"it changes a user":     {fakeSocket{closed: true, inputAge: time.Minute}, "ACL SETUSER u on", gone},
		"it only reads":         {fakeSocket{closed: true, inputAge: time.Minute}, "GET k", "(nil)"},
		"netcat came afterward": {fakeSocket{closed: true}, "SET k v", "OK"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, func(t *testing.T, _ *fakeCluster, d *Dispatcher) {
				d.freezes.thawed.Store(new(time.Now().Add(-time.Second)))
				connectBy(t, d, test.socket).ask(test.line, test.want)
				time.Sleep(thawTime)
				connectBy(t, d, test.socket).ask("SET k v", "OK")
			})
		})
	}
}

// A client of gRPC keeps its connection, and its front end reads the cancellation after the call.
func TestThawedNodeDropsAWriteThatWasCanceled(t *testing.T) {
	withCluster(t, func(t *testing.T, _ *fakeCluster, d *Dispatcher) {
		go d.WatchFreezes(t.Context())
		synctest.Wait()
		d.freezes.ticked.Store(new(time.Now().Add(-frozenTime)))
		c := connect(t, d)
		c.Socket = fakeSocket{}
		time.AfterFunc(cancelTime/2, c.CutOff)
		c.ask("SET k v", tryAgain)
		connect(t, d).ask("GET k", "(nil)")
	})
}

// The front end says nothing, and the first attempt waits for the users.
func TestSocketAloneShowsThatAWriteWasAbandoned(t *testing.T) {
	for election, want := range map[time.Duration]string{graceTime / 4: "OK", 700 * time.Millisecond: gone} {
		withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
			f.loseLeader()
			time.AfterFunc(election, f.elect)
			connectBy(t, d, fakeSocket{closed: true}).ask("SET k v", want)
		})
	}
}

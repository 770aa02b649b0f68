package server

import (
	"net/netip"
	"testing"
	"time"
)

func TestWriteThatTimedOutInAPartitionDoesNotUndoALaterOne(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(*Config) {}, func(r *rack) {
		cut, client := r.leader(), netip.MustParseAddr("10.0.1.1")
		impatient, patient := cut.dial("SET status queued"), cut.dial("PING")
		var heals []func()
		for _, m := range r.roles()[1:] {
			heals = append(heals, r.net.Cut(cut.ip, m.ip), r.net.Cut(m.ip, cut.ip))
		}
		other := r.roles()[1]
		impatient.send("SET status started")
		patient.send("SET patient served")
		time.Sleep(100 * time.Millisecond)
		healToClient, healFromClient := r.net.Cut(cut.ip, client), r.net.Cut(client, cut.ip)

		time.Sleep(5 * time.Second)
		_ = impatient.Close()
		other.dial().send("SET status finished").gets("+OK")
		for _, heal := range heals {
			heal()
		}
		time.Sleep(4 * time.Second) // TCP repeats the close only now
		healToClient()
		healFromClient()

		patient.gets("+OK")
		time.Sleep(time.Second)
		r.mustHave("patient", "served")
		r.mustHave("status", "finished")
	})
}

package server

import (
	"encoding/json"
	"net/http"
	"testing"
	"time"
)

func (r *rack) moveApart(roundTrip time.Duration) {
	for _, from := range r.machines {
		for _, to := range r.machines {
			if from != to {
				r.net.Delay(from.ip, to.ip, roundTrip/2)
			}
		}
	}
}

// A node compares its users with the leader's before it passes a command on. If it lags, that read
// takes four round trips.
func TestSessionIsRenewedAtADistantNodeThatLags(t *testing.T) {
	withHolding(t, func(h *holding) {
		slow := h.slowSegments(1500 * time.Millisecond)
		roles := h.roles()
		h.moveApart(320 * time.Millisecond)
		time.Sleep(5 * time.Second)
		var session struct{ ID string }
		_, created := h.http(roles[1], "PUT", "/v1/session/create", `{"TTL":"10s"}`, "")
		h.must(json.Unmarshal([]byte(created), &session))
		slow.Store(roles[1])
		defer slow.Store(nil)
		go func() {
			for h.ctx.Err() == nil {
				roles[0].do("INCR behind")
			}
		}()
		node := roles[1].node()
		go func() { // a node that has readers waits for its missing entries
			for h.ctx.Err() == nil {
				_, _ = node.ReadHere(h.ctx)
				time.Sleep(100 * time.Millisecond)
			}
		}()
		for range 6 {
			time.Sleep(5 * time.Second)
			if status, text := h.http(roles[1], "PUT", "/v1/session/renew/"+session.ID, "", ""); status != http.StatusOK {
				h.t.Fatalf("the renewal got %d: %s", status, text)
			}
		}
	})
}

package server

import (
	"strings"
	"testing"
	"time"
)

func TestKillOfAUserEndsItsLoginsOnAllNodes(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{0, 300 * time.Millisecond} {
		withRack(t, 3, nil, func(r *rack) {
			if roundTrip > 0 {
				r.moveApart(roundTrip)
			}
			h := hardening{rack: r}
			admin := h.connect(r.machines[0], 7379, nil)
			admin.send("ACL SETUSER app on >leaked +@all ~*").gets("+OK")
			var logins, others []rackConn
			for _, m := range r.machines {
				login, other := h.connect(m, 7379, nil), h.connect(m, 7379, nil)
				login.send("AUTH app leaked").gets("+OK")
				other.send("PING").gets("+PONG")
				logins, others = append(logins, login), append(others, other)
			}
			admin.send("CLIENT KILL USER app").gets(":3")
			for i, m := range r.machines {
				if !(kept{logins[i].Conn, logins[i].in}).closed() {
					t.Errorf("the user is still logged in at %s", m.name)
				}
				others[i].send("PING").gets("+PONG")
			}
		})
	}
}

func TestKillOfAUserNamesTheNodeThatDoesNotAnswer(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		asked, down := r.machines[0], r.machines[2]
		asked.do("ACL SETUSER app on >leaked +@all ~*")
		login := hardening{rack: r}.connect(r.machines[1], 7379, nil)
		login.send("AUTH app leaked").gets("+OK")
		r.kill(down)
		if got := asked.do("CLIENT KILL USER app"); !strings.HasPrefix(got, "-ERR no answer from n3,") || !strings.Contains(got, "elsewhere: 1") {
			t.Errorf("with a node down: %s", got)
		}
		if !(kept{login.Conn, login.in}).closed() {
			t.Error("the user is still logged in at a node that has answered")
		}
		r.kill(asked)
		r.start(asked) // now it does not even know the other node's address
		r.await("the node is ready", asked.ready)
		if got := asked.do("CLIENT KILL USER app"); !strings.HasPrefix(got, "-ERR no answer from n3,") {
			t.Errorf("after a restart: %s", got)
		}
	})
}

package server

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestEmptyNodeCallsNoPasswordWrong(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.kill(h.machines...)
		m := h.machines[0]
		m.disk = simdisk.NewMem()
		m.start()
		time.Sleep(time.Second)
		options := client.Options{Addrs: []string{m.ip.String()}, Dialer: h.client.DialContext, Username: "app", Password: "secret"}
		db, err := client.New(options)
		h.must(err)
		defer db.Close()
		if _, err := db.Do(h.t.Context(), "ACL", "WHOAMI"); !errors.Is(err, client.ErrNotApplied) || !strings.Contains(err.Error(), "CLUSTERDOWN") {
			h.t.Errorf("the SDK got %v", err)
		}
		_, err = client.Dial(h.t.Context(), options)
		if refusal, ok := errors.AsType[*client.ServerError](err); !ok || refusal.Code() != "CLUSTERDOWN" {
			h.t.Errorf("the connection of a backup got %v", err)
		}
		m.dial("CLIENT CAPA FAREWELL").send("HELLO 3 AUTH app secret").gets("-CLUSTERDOWN")
	})
}

// etcd's library logs in before it opens a stream again. It goes on with a watch only after an error
// that still has the code Unavailable when the library has translated it.
func TestLoginAtAnEmptyNodeEndsNoWatchOfEtcdsLibrary(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.kill(h.machines...)
		m := h.machines[0]
		m.disk = simdisk.NewMem()
		m.start()
		time.Sleep(time.Second)
		_, err := pb.NewAuthClient(h.etcd(m)).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "secret"})
		if status.Code(rpctypes.Error(err)) != codes.Unavailable {
			h.t.Errorf("the login got %v", err)
		}
	})
}

func TestNodeThatCatchesUpCallsNoPasswordWrong(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		app := m.dial("CLIENT CAPA FAREWELL", "ACL SETUSER other")
		r.lag(m, 4*time.Second)
		r.leader().dial().send("ACL SETUSER app on >pw").gets("+OK")
		app.send("AUTH app pw").gets("-CLUSTERDOWN")
		m.dial("AUTH app pw")
		app.send("AUTH app wrong").gets("-WRONGPASS")
	})
}

func TestLeaderThatIsCutOffDoesNotVouchForItsUsers(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		old := h.leader()
		app := old.dial("CLIENT CAPA FAREWELL")
		time.Sleep(15 * time.Second) // its last comparison is too old by then
		h.cut(old, false)
		if old.server.Load().backend.UsersKnown(h.ctx) {
			h.t.Error("the node takes its users for current, because it believes that it leads")
		}
		app.send("AUTH app pw").gets("-CLUSTERDOWN") // another leader may have this user by now
	})
}

func TestRevokedPasswordWritesNothingThroughADeposedLeader(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		old := roles[0]
		old.dial("ACL SETUSER app on >leaked ~* +@all", "AUTH app leaked")
		heal := h.cut(old, false)
		roles[1].dial().send("ACL SETUSER app resetpass >fresh").gets("+OK")
		thief := old.dial("AUTH app leaked")
		heal()
		if got := thief.send("SET k v").next(); got == "+OK" {
			h.t.Error("the revoked password has written")
		}
	})
}

func TestRevokedPasswordMonitorsNothingAtACutOffNode(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		roles := h.roles()
		roles[1].dial("ACL SETUSER app on >leaked ~* +@all", "AUTH app leaked")
		h.cut(roles[1], false)
		roles[0].dial().send("ACL SETUSER app resetpass >fresh").gets("+OK")
		roles[1].dial("AUTH app leaked").send("MONITOR").gets("-CLUSTERDOWN")
	})
}

func TestNodeThatLagsTakesNoRevokedPasswordOnAnyPort(t *testing.T) {
	t.Parallel()
	for port, refuses := range map[string]func(h *holding, m *rackMachine){
		"AUTH":  func(_ *holding, m *rackMachine) { m.dial().send("AUTH app leaked").gets("-WRONGPASS") },
		"HELLO": func(_ *holding, m *rackMachine) { m.dial().send("HELLO 3 AUTH app leaked").gets("-WRONGPASS") },
		"HTTP": func(h *holding, m *rackMachine) {
			if code, body := h.http(m, "GET", "/v1/kv/k?stale&token=app:leaked", "", ""); code != http.StatusForbidden {
				h.t.Errorf("got %d %s", code, body)
			}
		},
		"etcd": func(h *holding, m *rackMachine) {
			_, err := pb.NewAuthClient(h.etcd(m)).Authenticate(h.ctx, &pb.AuthenticateRequest{Name: "app", Password: "leaked"})
			if !errors.Is(rpctypes.Error(err), rpctypes.ErrAuthFailed) {
				h.t.Errorf("got %v", err)
			}
		},
	} {
		t.Run(port, func(t *testing.T) {
			withHolding(t, func(h *holding) {
				m := h.roles()[1]
				m.dial("ACL SETUSER app on >leaked ~* +@all", "AUTH app leaked")
				h.lag(m, 4*time.Second)
				h.leader().dial().send("ACL SETUSER app resetpass >fresh").gets("+OK")
				refuses(h, m)
			})
		})
	}
}

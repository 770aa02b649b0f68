package server

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// A request returns the value that it has got, or "closed" if the client's library would ask
// another node by itself.
var requestsBesideDamage = map[string]func(h *holding, m *rackMachine) string{
	"Consul's get": func(h *holding, m *rackMachine) string {
		_, body := h.http(m, "GET", "/v1/kv/precious?raw", "", "")
		return body
	},
	"Consul's stale get": func(h *holding, m *rackMachine) string {
		_, body := h.http(m, "GET", "/v1/kv/precious?raw&stale", "", "")
		return body
	},
	"Consul's list": func(h *holding, m *rackMachine) string {
		_, body := h.http(m, "GET", "/v1/kv/prec?recurse", "", "")
		return strings.Replace(body, "YS1wcmVjaW91cy12YWx1ZQ==", "a-precious-value", 1)
	},
	"etcd's get":              etcdGet(false),
	"etcd's serializable get": etcdGet(true),
	"etcd's put with the previous value": func(h *holding, m *rackMachine) string {
		answer, err := pb.NewKVClient(h.etcd(m)).Put(h.ctx, &pb.PutRequest{Key: []byte("precious"), PrevKv: true})
		return fmt.Sprint(answer, err)
	},
	"etcd's watch of the past": func(h *holding, m *rackMachine) string {
		watch, err := pb.NewWatchClient(h.etcd(m)).Watch(h.ctx)
		h.must(err)
		h.must(watch.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{Key: []byte("precious"), StartRevision: 1}}}))
		for {
			if answer, err := watch.Recv(); status.Code(err) == codes.Unavailable {
				return "closed"
			} else if err != nil || !answer.Created {
				return fmt.Sprint(answer, err)
			}
		}
	},
	"CHANGES of the past":          changesOfThePast(""),
	"CHANGES of the past, waiting": changesOfThePast(" BLOCK 1000"),
}

// A follower passes these on, and so does not meet its damage.
var leftToTheLeader = []string{"Consul's get", "etcd's get", "etcd's put with the previous value"}

func etcdGet(serializable bool) func(h *holding, m *rackMachine) string {
	return func(h *holding, m *rackMachine) string {
		answer, err := pb.NewKVClient(h.etcd(m)).Range(h.ctx, &pb.RangeRequest{Key: []byte("precious"), Serializable: serializable})
		return fmt.Sprint(answer, err)
	}
}

func changesOfThePast(options string) func(h *holding, m *rackMachine) string {
	return func(_ *holding, m *rackMachine) string { return m.do("CHANGES AFTER 1 KEY precious" + options) }
}

func TestDamageReachesNoClientOfAnyPort(t *testing.T) {
	t.Parallel()
	for name, ask := range requestsBesideDamage {
		for role, where := range []string{"leader", "follower"} {
			if role > 0 && slices.Contains(leftToTheLeader, name) {
				continue
			}
			t.Run(name+" at the "+where, func(t *testing.T) {
				withHolding(t, func(h *holding) {
					value := "a-precious-value"
					if strings.HasPrefix(name, "etcd") {
						value = "a-value-of-etcd"
						_, err := pb.NewKVClient(h.etcd(h.leader())).Put(h.ctx, &pb.PutRequest{Key: []byte("precious"), Value: []byte(value)})
						h.must(err)
					}
					h.fill()
					h.kill(h.machines...) // so that no entry is in a cache
					h.start(h.machines...)
					h.awaitWhole()
					m := h.roles()[role]
					m.do("GET first") // a follower leaves its first read to the leader
					id := m.node().ID()
					m.flip(value)
					if got := ask(h, m); got != "closed" && !strings.Contains(got, value) {
						h.t.Errorf("the client gets %q", got)
					}
					h.await("the damaged node heals", func() bool { return m.node().ID() != id })
					h.awaitWhole()
				})
			})
		}
	}
}

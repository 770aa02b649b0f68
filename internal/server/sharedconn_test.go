package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	grpctls "google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// So many callers share one connection, and each sends so many requests.
const sharingCallers, requestsPerCaller = 64, 5

// sharing sends loads over one connection.
type sharing struct {
	*holding
	tls *tls.Config // nil for a cluster without TLS and without a secret
}

func TestSharedConnectionIsAsFastWithTLSAsWithout(t *testing.T) {
	t.Parallel()
	plain, secured := timeSharedConnections(t, false), timeSharedConnections(t, true)
	for load, without := range plain {
		t.Logf("%s: %v with TLS, and %v without", load, secured[load], without)
		if secured[load] > without*5/4 {
			t.Errorf("%s: TLS slows it down", load)
		}
	}
}

// timeSharedConnections returns the virtual time of each load. Only round trips between the nodes
// take time.
func timeSharedConnections(t *testing.T, secured bool) map[string]time.Duration {
	files, err := checklist.Write(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var s sharing
	times := map[string]time.Duration{}
	withHolding(t, func(h *holding) {
		s.holding = h
		if secured {
			s.tls = files.TLS()
			h.secure(files)
		}
		h.moveApart(20 * time.Millisecond)
		time.Sleep(5 * time.Second)
		for i, role := range []string{"the leader", "a follower"} {
			m := h.roles()[i]
			times["SET at "+role] = s.timeRedis(m, "SET k v", sharingCallers)
			times["GET at "+role] = s.timeRedis(m, "GET k", sharingCallers)
			times["a pipeline at "+role] = s.timeRedis(m, "SET k "+strings.Repeat("v", 2000), sharingCallers*requestsPerCaller)
			times["etcd's API at "+role] = s.timeEtcd(m)
		}
	}, forBulk, func(cfg *Config) { cfg.Host.Compute = nil })
	return times
}

// secure restarts all nodes with the secret and TLS.
func (r *rack) secure(files *checklist.Files) {
	r.kill(r.machines...)
	for _, m := range r.machines {
		bare := m.change
		m.change = func(cfg *Config) {
			bare(cfg)
			cfg.Access.Secret = checklist.Secret
			cfg.ClientTLS = ClientTLS{Cert: files.Cert, Key: files.Key}
		}
	}
	r.start(r.machines...)
	r.awaitWhole()
}

// timeRedis writes each command by itself, as node-redis does, while fewer than window are unanswered.
func (s *sharing) timeRedis(m *rackMachine, line string, window int) time.Duration {
	conn, err := s.client.Dial(s.ctx, m.ip.String()+":7379")
	s.must(err)
	defer conn.Close()
	if s.tls != nil {
		conn = tls.Client(conn, s.tls)
	}
	const total = sharingCallers * requestsPerCaller
	replies, began := bufio.NewReader(conn), time.Now()
	for i := range total + window {
		if i >= window {
			reply, err := rig.ReadReply(replies)
			s.must(err)
			if reply.Line != "+OK" && reply.Text != "v" {
				s.t.Fatalf("%.10s: %s", line, reply.Line)
			}
		}
		if i < total {
			_, err := io.WriteString(conn, line+"\r\n")
			s.must(err)
			time.Sleep(10 * time.Microsecond) // so that the scheduler does not decide what arrives together
		}
	}
	return time.Since(began)
}

func (s *sharing) timeEtcd(m *rackMachine) time.Duration {
	security := insecure.NewCredentials()
	if s.tls != nil {
		security = grpctls.NewTLS(s.tls)
	}
	conn, err := grpc.NewClient("passthrough:///"+m.ip.String()+":11379", grpc.WithTransportCredentials(security),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return s.client.Dial(ctx, addr) }))
	s.must(err)
	defer conn.Close()
	kv, began := pb.NewKVClient(conn), time.Now()
	var callers sync.WaitGroup
	for caller := range sharingCallers {
		time.Sleep(300 * time.Microsecond)
		callers.Go(func() {
			for range requestsPerCaller {
				if _, err := kv.Put(s.ctx, &pb.PutRequest{Key: fmt.Append(nil, caller)}); err != nil {
					s.t.Error(err)
				}
			}
		})
	}
	callers.Wait()
	return time.Since(began)
}

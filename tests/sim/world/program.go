package world

import (
	"context"
	"crypto/tls"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/raftcask/raftcask/client"
)

// kind is a model of a real program. It uses its library as the library's manual says, and treats
// what it gets as real programs do. After a failure it begins again, as under a supervisor.
type kind struct {
	name string
	// start starts the program's goroutines. It may append to world.finals.
	start func(p *program)
}

const slowScripts, greedyClient = "slow scripts", "greedy client"

var kinds = []kind{
	{"SDK lock", holdLock},
	{"SDK lease", holdLease},
	{"etcd leases", holdEtcdLeases},
	{"Consul session", holdSession},
	{"shared connection", renewOnSharedConnection},
	{"dead holder", abandonLeases},
	{"late holder", renewLate},

	{"etcd watch", watchEtcd},
	{"etcd watch with a leader", watchEtcdWithLeader},
	{"SDK watch", watchWithSDK},
	{"blocking query", queryConsul},
	{"subscriber", subscribe},

	{"worker", work},
	{"ONCE worker", workOnce},
	{"ONCE counter", countOnce},
	{"own writes", readOwnWrites},
	{"SDK writer", writeWithSDK},
	{"unknown writes", trackUnknownWrites},
	{"expiring key", watchExpiry},
	{"expiring field", watchFieldExpiry},
	{"function", callFunction},

	{"etcd keys", useEtcdKeys},
	{"etcd lock", contendForEtcdLock},
	{"etcd rights", tryEtcdRights},
	{"caches", cacheWithTracking},

	{slowScripts, runSlowScripts},
	{greedyClient, beGreedy},
}

// focusedKinds are cheap, so they get more turns. Broad plans do not have them.
var focusedKinds = []kind{
	{"waiters", waitForElements},
	{"sequences", sendSequences},
	{"dialogs", playDialogs},
	plainPops,
	{"lock line", contendInLine},
	{"probes", countProbes},
	{"visitors", visitAtRandom},
}

// program is a client on a computer of its own.
type program struct {
	*world
	name string
	addr netip.Addr
	net  dialer

	cutsMu sync.Mutex
	cuts   []*clientCut
}

// clientCut is a time in which a program could not reach a node.
type clientCut struct {
	node     nodes
	from, to time.Time // to is zero while it lasts
}

func (w *world) startPrograms() {
	redis.SetLogger(noLog{})
	for i, k := range w.plan.programs {
		addr := netip.AddrFrom4([4]byte{127, 0, 1, byte(i + 1)})
		p := &program{world: w, name: k.name, addr: addr, net: w.newDialer(addr)}
		w.programs = append(w.programs, p)
		k.start(p)
	}
}

type noLog struct{}

func (noLog) Printf(context.Context, string, ...any) {}

// repeat calls step on a new goroutine until the run ends, with random pauses of the given mean.
func (p *program) repeat(pause time.Duration, step func()) {
	go func() {
		for time.Sleep(upTo(2 * pause)); !p.ending.Load(); time.Sleep(upTo(2 * pause)) {
			step()
		}
	}()
}

func (p *program) say(format string, args ...any) { p.note(p.name, format, args...) }

func (p *program) object(j checker, format string, args ...any) {
	if !p.ending.Load() {
		p.violate(j, p.name, format, args...)
	}
}

// cut cuts the program off from a node, in one direction or in both.
func (p *program) cut(m *machine) (heal func()) {
	heals := []func(){p.world.net.Cut(p.addr, m.addr), p.world.net.Cut(m.addr, p.addr)}
	if way := rand.IntN(4); way < 2 {
		heals[way]()
	}
	p.say("is cut off from %s", m.name)
	c := &clientCut{node: m.only(), from: time.Now()}
	p.cutsMu.Lock()
	defer p.cutsMu.Unlock()
	p.cuts = append(p.cuts, c)
	return all(append(heals, func() {
		p.cutsMu.Lock()
		defer p.cutsMu.Unlock()
		c.to = time.Now().Add(time.Second) // TCP tries again only now and then
	})...)
}

func (p *program) cutAt(t time.Time) (from nodes) {
	p.cutsMu.Lock()
	defer p.cutsMu.Unlock()
	for _, c := range p.cuts {
		if !t.Before(c.from) && (c.to.IsZero() || t.Before(c.to)) {
			from |= c.node
		}
	}
	return from
}

func within(limit time.Duration, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return call(ctx)
}

// ask runs a query, and waits a second for the answer.
func ask(q query) (bool, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return q(ctx)
}

// must is for constructors that fail only for wrong options.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (p *program) newSDK() *client.Client { return p.net.newSDK() }

// etcdKeepAlive is how long etcd's client needs to notice a silent node.
const etcdKeepAlive = 15 * time.Second

func newEtcd(on dialer, addrs ...string) *clientv3.Client {
	retry := backoff.DefaultConfig
	retry.MaxDelay = 3 * time.Second
	c := must(clientv3.New(clientv3.Config{
		Endpoints: addrs, Logger: zap.NewNop(), DialKeepAliveTime: etcdKeepAlive * 2 / 3, DialKeepAliveTimeout: etcdKeepAlive / 3,
		TLS: on.TLS, Token: on.etcdToken,
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(on.process.Dial), grpc.WithNoProxy(),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: 5 * time.Second}),
		},
	}))
	// With a password, New would fail during an outage. From here on, the client logs in by itself.
	c.Token, c.Username, c.Password = "", on.User, on.Password
	return c
}

func (p *program) newConsul(m *machine, timeout time.Duration) *consul.Client {
	transport := p.net.httpTransport()
	transport.IdleConnTimeout = time.Minute
	web := &http.Client{Transport: transport, Timeout: timeout}
	return must(consul.NewClient(&consul.Config{Address: p.net.url(m.at(httpPort)), Token: p.net.consulToken(), HttpClient: web}))
}

// newRedis returns a client of one node. It does not hide errors by trying again.
func (p *program) newRedis(m *machine, timeout time.Duration) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: m.at(respPort), MaxRetries: -1, DialTimeout: time.Second, DialerRetries: 1, ReadTimeout: timeout,
		Username: p.net.User, Password: p.net.Password,
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, time.Second) // a subscription ignores DialTimeout
			defer cancel()
			conn, err := p.net.process.Dial(ctx, addr)
			if err != nil || p.net.TLS == nil {
				return conn, err
			}
			return tls.Client(conn, p.net.TLS), nil // with a Dialer, go-redis ignores TLSConfig
		},
	})
}

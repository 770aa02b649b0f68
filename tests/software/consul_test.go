package software

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	consul "github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/api/watch"
	goredis "github.com/redis/go-redis/v9"
)

// forConsul was written for Consul. Each test gets the HTTP address of a follower and the process
// id of the leader, and kills the leader halfway.
var forConsul = []software{
	{
		name: "github.com/hashicorp/consul/api", use: useConsulAPI, killsLeader: true,
		does: "over HTTP: keys, a transaction, a lock, a semaphore and watch plans, while the leader is killed",
	},
	{
		name: "python-consul", does: "over HTTP: keys, a session and a blocking query, while the leader is killed", killsLeader: true,
		program: []string{"/usr/bin/python3", "testdata/pyconsul.py"}, probe: []string{"/usr/bin/python3", "-c", "import consul"}, packages: "python3-consul",
	},
	{
		name: "Patroni", does: "over HTTP, without PostgreSQL: a primary keeps its lock while the leader is killed, and loses it when it falls silent", killsLeader: true,
		program: []string{"/usr/bin/python3", "testdata/patronidcs.py"}, probe: []string{"/usr/bin/python3", "-c", "import patroni.dcs.consul"}, packages: "patroni python3-consul",
	},
}

// followerAndLeader returns the HTTP address of a follower and the process id of the leader. It
// fails while a node is missing.
func followerAndLeader(ctx context.Context, addrs []string) ([]string, error) {
	for _, variable := range os.Environ() { // they would send the clients to another cluster
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "CONSUL_") {
			_ = os.Unsetenv(name) // never fails on Unix
		}
	}
	var follower, leader string
	for _, addr := range addrs {
		client := goredis.NewClient(&goredis.Options{Addr: addr})
		info := client.InfoMap(ctx)
		if err := errors.Join(info.Err(), client.Exists(ctx, "k").Err(), client.Close()); err != nil {
			return nil, err
		}
		if info.Item("Replication", "role") == "master" {
			leader = info.Item("Server", "process_id")
		} else {
			resp := netip.MustParseAddrPort(addr)
			follower = netip.AddrPortFrom(resp.Addr(), resp.Port()+1000).String()
		}
	}
	if pid, err := strconv.Atoi(leader); err != nil || pid <= 1 {
		return nil, fmt.Errorf("the leader has the process id %q", leader)
	}
	return []string{follower, leader}, nil
}

func useConsulAPI(ctx context.Context, args []string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	client, err := consul.NewClient(&consul.Config{Address: args[0]})
	if err != nil {
		return err
	}
	if err := startAsConsulsTools(client); err != nil {
		return err
	}
	counts, lists := make(chan any, 1000), make(chan any, 1000)
	for results, params := range map[chan any]map[string]any{
		counts: {"type": "key", "key": "app/count"}, lists: {"type": "keyprefix", "prefix": "app/"},
	} {
		plan, err := watch.Parse(params)
		if err != nil {
			return err
		}
		plan.Handler = func(_ uint64, result any) { results <- result }
		go func() { _ = plan.RunWithClientAndHclog(client, nil) }() // returns nil after Stop
		defer plan.Stop()                                           //nolint:revive // both plans run until the end
	}

	lock, err := client.LockOpts(&consul.LockOptions{Key: "lock"})
	if err != nil {
		return err
	}
	lockLost, err := lock.Lock(ctx.Done())
	if err != nil {
		return err
	}
	slots := make([]*consul.Semaphore, 3)
	var slotLost <-chan struct{}
	for i := range slots {
		if slots[i], err = client.SemaphoreOpts(&consul.SemaphoreOptions{Prefix: "slots", Limit: 2}); err == nil && i < 2 {
			slotLost, err = slots[i].Acquire(ctx.Done())
		}
		if err != nil {
			return err
		}
	}
	rival, err := client.LockKey("lock")
	if err != nil {
		return err
	}
	got := make(chan error, 2)
	go func() { got <- acquired(rival.Lock(ctx.Done())) }()
	go func() { got <- acquired(slots[2].Acquire(ctx.Done())) }()

	const last = 40
	pid, _ := strconv.Atoi(args[1]) // followerAndLeader has checked it
	if err := countWithCAS(client.KV(), last, func() error { return syscall.Kill(pid, syscall.SIGKILL) }); err != nil {
		return err
	}
	select {
	case <-lockLost:
		return errors.New("the lock was lost with the leader")
	case <-slotLost:
		return errors.New("the semaphore was lost with the leader")
	case err := <-got:
		return errors.Join(errors.New("one holder too many"), err)
	default:
	}
	if err := errors.Join(lock.Unlock(), slots[0].Release(), <-got, <-got, rival.Unlock(), slots[1].Release(), slots[2].Release()); err != nil {
		return err
	}

	ok, _, _, err := client.Txn().Txn(consul.TxnOps{
		{KV: &consul.KVTxnOp{Verb: consul.KVCheckNotExists, Key: "app/done"}},
		{KV: &consul.KVTxnOp{Verb: consul.KVSet, Key: "app/done", Flags: 42}},
	}, nil)
	if err != nil || !ok {
		return errors.Join(errors.New("the transaction has failed"), err)
	}
	return errors.Join(
		await(ctx, counts, func(p *consul.KVPair) bool { return string(p.Value) == strconv.Itoa(last) }),
		await(ctx, lists, func(list consul.KVPairs) bool { return len(list) == 2 && list[1].Flags == 42 }))
}

// startAsConsulsTools asks what "consul lock", "consul watch" and Vault ask first, and reads with
// all options that mean nothing here.
func startAsConsulsTools(client *consul.Client) error {
	name, noName := client.Agent().NodeName()
	leader, noLeader := client.Status().Leader()
	if name == "" || leader == "" {
		return errors.Join(fmt.Errorf("the node is %q, and the leader %q", name, leader), noName, noLeader)
	}
	_, _, err := client.KV().List("app/", &consul.QueryOptions{
		Datacenter: "dc1", UseCache: true, MaxAge: time.Minute, WaitHash: "h", Near: "_agent", RelayFactor: 1, LocalOnly: true,
		NodeMeta: map[string]string{"a": "1", "b": "2"}, Connect: true, MergeCentralConfig: true, Global: true,
	})
	return err
}

func acquired(lost <-chan struct{}, err error) error {
	if lost == nil && err == nil {
		return errors.New("the rival has waited in vain")
	}
	return err
}

// countWithCAS counts from 1 to last, and expects every step to succeed at once.
func countWithCAS(kv *consul.KV, last int, halfway func() error) error {
	pair := &consul.KVPair{Key: "app/count"}
	for i := 1; i <= last; i++ {
		if i == last/2 {
			if err := halfway(); err != nil {
				return err
			}
		}
		pair.Value = []byte(strconv.Itoa(i))
		ok, _, err := kv.CAS(pair, nil)
		if err == nil {
			pair, _, err = kv.Get(pair.Key, nil)
		}
		if err != nil || !ok || pair == nil || string(pair.Value) != strconv.Itoa(i) {
			return errors.Join(fmt.Errorf("step %d: %t, %+v", i, ok, pair), err)
		}
	}
	return nil
}

func await[T any](ctx context.Context, results <-chan any, done func(T) bool) error {
	for {
		select {
		case result := <-results:
			if value, ok := result.(T); ok && done(value) {
				return nil
			}
		case <-ctx.Done():
			return errors.New("a watch plan has not seen the last write")
		}
	}
}

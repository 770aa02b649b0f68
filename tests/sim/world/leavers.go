package world

// A client that times out closes its connection, and writes again at another node. If the first
// node applied the old write afterwards, the history would still be linearizable, but the client
// would lose its last acknowledged value. The visitors in this file try that on each port.

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	consul "github.com/hashicorp/consul/api"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// register is one key, through one connection to one port.
type register struct {
	port  string
	put   func(timeout time.Duration, value string) error
	get   func() (string, error)
	close func()
}

// openRegister connects at the first call.
type openRegister func(p *program, m *machine, key string) register

const readTimeout = 5 * time.Second

func redisRegister(p *program, m *machine, key string) register {
	c := &plain{net: p.net, addr: m.at(respPort)}
	do := func(timeout time.Duration, args ...string) (string, error) {
		e := c.exchange(timeout, args...)
		if !e.ok() {
			return "", errors.New(e.String())
		}
		value, _ := e.reply.(string) // a missing key is empty
		return value, nil
	}
	put := func(timeout time.Duration, value string) error {
		_, err := do(timeout, "SET", key, value)
		return err
	}
	return register{"Redis", put, func() (string, error) { return do(readTimeout, "GET", key) }, c.close}
}

// consulRegister has nothing to close: net/http closes the connection of a request that times out.
func consulRegister(p *program, m *machine, key string) register {
	kv := p.newConsul(m, readTimeout).KV()
	put := func(timeout time.Duration, value string) error {
		return within(timeout, func(ctx context.Context) error {
			_, err := kv.Put(&consul.KVPair{Key: key, Value: []byte(value)}, new(consul.WriteOptions).WithContext(ctx))
			return err
		})
	}
	get := func() (string, error) {
		pair, _, err := kv.Get(key, nil)
		if pair == nil {
			return "", err
		}
		return string(pair.Value), nil
	}
	return register{"Consul", put, get, func() {}}
}

func etcdRegister(p *program, m *machine, key string) register {
	c := dialEtcd(p.net, m)
	kv, port := pb.NewKVClient(c), "gRPC"
	if c.isJSON {
		port = "etcd's gateway"
	}
	put := func(timeout time.Duration, value string) error {
		return within(timeout, func(ctx context.Context) error {
			_, err := kv.Put(ctx, &pb.PutRequest{Key: []byte(key), Value: []byte(value)})
			return err
		})
	}
	get := func() (string, error) {
		got, err := timed(context.Background(), kv.Range, &pb.RangeRequest{Key: []byte(key)})
		if len(got.GetKvs()) == 0 {
			return "", err
		}
		return string(got.Kvs[0].Value), nil
	}
	return register{port, put, get, c.close}
}

func giveWriteUp(open openRegister) visit {
	return func(v *visitors, m *machine, wait func()) { v.writeTwice(open, m, wait) }
}

func (v *visitors) writeTwice(open openRegister, m *machine, wait func()) {
	key := fmt.Sprint("given-up/", rand.Uint64())
	first := open(v.program, m, key)
	defer first.close()
	if first.put(time.Second, "first") != nil { // the handshake and the login need a node that answers
		return
	}
	wait()
	sent, timeout := time.Now(), 200*time.Millisecond+upTo(time.Second)
	state := m.watchAbsence(sent.Add(timeout + tickTime))
	err := first.put(timeout, "old")
	first.close()
	if err == nil {
		return
	}
	why := <-state
	promised := why != "" && v.plan.hiccups == 0 && !v.lookBack(time.Since(sent), m.only()).cutOff
	v.say("has given up a write of %s at %s, through %s: %v", key, m.name, first.port, err)
	second := open(v.program, v.elsewhere(), key)
	defer second.close()
	if second.put(readTimeout, "new") != nil {
		return
	}
	v.readLater(open, key, func(value string) {
		if v.objects(givenUpStaysOut, value != "new", !promised && value == "old") {
			v.object(givenUpStaysOut, "%s is %q. A write through %s at %.3f s was given up while %s %s, and a later one was acknowledged",
				key, value, first.port, sent.Sub(v.begin).Seconds(), m.name, why)
		}
	})
}

// shortestFreeze is the time from which a node knows that it has stood still.
const shortestFreeze = 2 * time.Second

// watchAbsence tells why the node must drop a write that arrives now, if its client's close arrives
// by a given time. It tells "" if the manual allows the node to apply that write.
func (m *machine) watchAbsence(closed time.Time) <-chan string {
	why := make(chan string, 1)
	frozenAt, leaderless := m.frozenAt.Load(), m.knowsNoLeader()
	go func() {
		for time.Now().Before(closed) || frozenAt != nil && time.Since(*frozenAt) < shortestFreeze {
			time.Sleep(tickTime)
			leaderless = leaderless && m.knowsNoLeader()
		}
		switch {
		case frozenAt != nil && m.frozenAt.Load() == frozenAt:
			why <- "was frozen"
		case leaderless:
			why <- "had no leader"
		default:
			why <- ""
		}
	}()
	return why
}

// knowsNoLeader is false for a frozen node, which may hold the locks that a look needs.
func (m *machine) knowsNoLeader() bool {
	p := m.process.Load()
	if p == nil || m.freezes.Load() > 0 || p.node() == nil {
		return false
	}
	_, _, _, known := p.node().Group().Leader()
	return !known
}

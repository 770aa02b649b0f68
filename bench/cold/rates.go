package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// rates measures the rows on this build, the earlier release and etcd, in turns.
type rates struct {
	options
	volume   volume
	clusters []cluster
	order    []int // all users, shuffled
}

func measureRates(ctx context.Context, o options, v volume, page io.Writer) error {
	chosen := slices.DeleteFunc(slices.Clone(rows), func(r row) bool { return !o.only.MatchString(r.name) })
	m := &rates{options: o, volume: v, order: rand.Perm(o.users)}
	defer func() {
		for _, c := range m.clusters {
			c.Close()
		}
	}()
	one, err := v.limit(ctx, 1, o.length)
	many, errMany := v.limit(ctx, 64, o.length)
	if err := errors.Join(err, errMany, m.start(ctx, chosen)); err != nil {
		return err
	}
	fmt.Fprintf(page, "\n## Requests a second\n\nThree nodes with %d users of 4 KiB share ext4 on a device whose reads take %v, and whose syncs take no time.\n"+
		"The device alone does %.0f reads a second for one reader, and %.0f for 64. Each figure is the median of %d rounds, or three times as many in a warm row.\n\n", o.users, o.delay, one, many, o.rounds)
	fmt.Fprintln(page, "| | clients | this build | earlier release | etcd | × earlier | target | device's reads a second | leader's µs a request, and earlier |\n|---|---:|---:|---:|---:|---:|---|---:|---:|")
	for _, r := range chosen {
		if err := m.compare(ctx, r, page); err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
	}
	return nil
}

// start fills the clusters that the rows need.
func (m *rates) start(ctx context.Context, chosen []row) error {
	const batch = 50
	withEtcd := slices.ContainsFunc(chosen, func(r row) bool { return r.etcd != nil })
	programs := []string{m.Bin, m.before}
	if withEtcd {
		programs = append(programs, m.etcd)
	}
	users := rand.Perm(m.users)
	for i, bin := range programs {
		setup := testbed.Options{Bin: bin, Dir: filepath.Join(m.volume.dir, fmt.Sprint(i)), Port: m.port + i*testbed.Ports}
		if bin == m.etcd {
			setup.System = testbed.Etcd
		}
		started, err := testbed.Start(ctx, setup)
		if err != nil {
			return err
		}
		c := cluster{started}
		m.clusters = append(m.clusters, c)
		if !c.isEtcd() {
			_, err = send(ctx, c.atLeader(), 4, m.users/batch, timeout, func(i int) [][]string { return records(users[i*batch:][:batch]) })
		}
		if err == nil && !c.isEtcd() {
			_, err = send(ctx, c.atLeader(), 4, m.users/batch, timeout, func(i int) [][]string { return each("RPUSH ids #")(m.order[i*batch:][:batch]) })
		}
		if err == nil && withEtcd {
			_, err = sendEtcd(ctx, c, 4, m.users/batch, timeout, func(client *etcd.Client, i int) error {
				var puts []etcd.Op
				for _, user := range users[i*batch:][:batch] {
					puts = append(puts, etcd.OpPut(etcdKey(user), padding))
				}
				_, err := client.Txn(ctx).Then(puts...).Commit()
				return err
			})
		}
		if err != nil {
			return fmt.Errorf("%s: %w", bin, err)
		}
	}
	return nil
}

func sendEtcd(ctx context.Context, c cluster, clients, count int, length time.Duration, request func(*etcd.Client, int) error) (float64, error) {
	client, err := testbed.DialEtcd(c.Leader.EtcdAddr)
	if err != nil {
		return 0, err
	}
	defer func() { _ = client.Close() }() // all requests were answered
	return drive(ctx, clients, count, length, func(_, i int) error { return request(client, i) })
}

// samples has one element for each round.
type samples struct{ results, reads, micros []float64 }

func (m *rates) compare(ctx context.Context, r row, page io.Writer) error {
	var all [3]samples
	rounds := m.rounds
	if r.warm && !r.once || r.hot { // small differences count there
		rounds *= 3
	}
	share := m.users / rounds / 100 * 100
	for round := range rounds {
		for k := range m.clusters {
			i := (k + round) % len(m.clusters)
			if m.clusters[i].isEtcd() && r.etcd == nil {
				continue
			}
			if err := m.round(ctx, r, m.clusters[i], m.order[round*share:][:share], &all[i]); err != nil {
				return err
			}
		}
	}
	now, before, ofEtcd := median(all[0].results), median(all[1].results), ""
	if r.etcd != nil {
		ofEtcd = fmt.Sprintf("%.1f", median(all[2].results))
	}
	fmt.Fprintf(page, "| %s | %d | %.1f | %.1f | %s | %.2f | %s | %.0f | %.0f, %.0f |\n", r.name, r.clients, now, before, ofEtcd, now/before,
		r.verdict(now/before), median(all[0].reads), median(all[0].micros), median(all[1].micros))
	return ctx.Err()
}

func (r *row) verdict(ratio float64) string {
	if r.target == 0 {
		return ""
	}
	return fmt.Sprint(r.target, ": ", program.Verdict(ratio >= r.target != r.beside))
}

func (m *rates) round(ctx context.Context, r row, c cluster, users []int, s *samples) error {
	err := c.AwaitReady(ctx)
	if err == nil && !r.warm {
		err = c.evict()
	}
	if err == nil && r.warm { // some machines evict idle pages by themselves
		_, err = send(ctx, c.atLeader(), 16, len(users)/100, timeout, func(i int) [][]string {
			if r.once {
				return [][]string{{"LRANGE", "queue", fmt.Sprint(100 * i), fmt.Sprint(100*i + 99)}}
			}
			return mget(users[100*i:][:100])
		})
	}
	if err == nil && r.hot {
		_, err = send(ctx, c.atLeader(), 50, 2*hotUsers, timeout, func(i int) [][]string { return mget([]int{i % hotUsers}) })
	}
	if err != nil {
		return err
	}
	const processorTime = "process_cpu_seconds_total"
	used, reads, began := c.Leader.Metric(processorTime), m.volume.reads(), time.Now()
	var rate, result float64
	load := func() (err error) {
		rate, err = m.load(ctx, r, c, users)
		return err
	}
	if r.beside {
		result, err = timeOfSet(ctx, c, load)
	} else {
		err = load()
		result = rate
	}
	took := time.Since(began).Seconds()
	s.results = append(s.results, result)
	s.reads = append(s.reads, (m.volume.reads()-reads)/took)
	s.micros = append(s.micros, 1e6*(c.Leader.Metric(processorTime)-used)/(rate*took))
	return err
}

func (m *rates) load(ctx context.Context, r row, c cluster, users []int) (float64, error) {
	distinct := len(users) / r.width
	count, addrs := distinct, c.atLeader()
	if r.warm && !r.once {
		count = endless
	}
	if r.everywhere {
		addrs = c.Addrs()
	}
	if r.etcd != nil {
		return sendEtcd(ctx, c, r.clients, count, m.length, func(client *etcd.Client, i int) error { return r.etcd(ctx, client, users[i]) })
	}
	return send(ctx, addrs, r.clients, count, m.length, func(i int) [][]string { return r.resp(users[i%distinct*r.width:][:r.width]) })
}

// timeOfSet returns the mean time of one client's SETs during a load, in ms.
func timeOfSet(ctx context.Context, c cluster, load func() error) (float64, error) {
	ctx, end := context.WithCancel(ctx)
	defer end()
	loaded := make(chan error, 1)
	go func() {
		loaded <- load()
		end()
	}()
	rate, err := send(ctx, c.atLeader(), 1, endless, timeout, func(int) [][]string { return [][]string{{"SET", "hot", "x"}} })
	return 1000 / rate, errors.Join(err, <-loaded)
}

package main

import (
	"context"
	"slices"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

// user reaches one node with the SDK, by HTTP, and with the command line. All three see the same
// keys. Its calls end with ctx.
type user struct {
	*client.Client
	ctx     context.Context
	server  server
	session string // the latest one of Consul's API
}

var userGroups = slices.Concat(consulGroups, sdkGroups, cliGroups, etcdCommandGroups)

// measureClients measures userGroups. The time of the client counts too.
func (s *sweep) measureClients(ctx context.Context) (rows []row, err error) {
	if !s.chooses(emptyRows(userGroups)) {
		return nil, nil
	}
	err = s.withServers(ctx, testbed.Options{}, func(servers []server) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var callers []caller[*user]
		for _, server := range servers {
			sdk, err := client.New(client.Options{Addrs: []string{server.RespAddr}})
			if err != nil {
				return err
			}
			context.AfterFunc(ctx, func() { _ = sdk.Close() }) // nobody wants its replies any more
			m := newMeter(func() time.Duration { return server.meter.clock() + ownTime() }, server.meter.logged)
			callers = append(callers, caller[*user]{server.role, m, &user{Client: sdk, ctx: ctx, server: server}, func() error { return sdk.Flush(ctx) }})
		}
		rows, err = measureCalls(ctx, s, userGroups, callers)
		return err
	})
	return rows, err
}

// ownTime returns the processor time of this process, and of its children that have ended.
func ownTime() time.Duration {
	var children syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_CHILDREN, &children) // the arguments are valid
	return machine.ProcessorTime(syscall.Getpid()) + time.Duration(children.Utime.Nano()+children.Stime.Nano())
}

func (u *user) setKeys(v *values) error {
	return v.inParts(fillElements, func(keys []string) error { return u.MSet(u.ctx, withShortValues(keys)) })
}

func (u *user) setLong(v *values) error { return u.Set(u.ctx, keyPrefix, []byte(v.text())) }

func (u *user) setOther(*values) error { return u.Set(u.ctx, "other", []byte(shortValue)) }

// addElements makes a collection of each type, whose name is that of the type.
func (u *user) addElements(v *values) error {
	return v.inParts(fillElements, func(names []string) error {
		var b client.Batch
		b.HSet("hash", withShortValues(names))
		b.SAdd("set", names...)
		for _, name := range names {
			b.RPush("list", []byte(name))
			b.ZIncrBy("zset", name, 1)
			b.XAdd("stream", map[string][]byte{"name": []byte(name)})
		}
		return errorOf(u.Run(u.ctx, &b))
	})
}

func withShortValues(keys []string) map[string][]byte {
	m := make(map[string][]byte, len(keys))
	for _, key := range keys {
		m[key] = []byte(shortValue)
	}
	return m
}

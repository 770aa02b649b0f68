package main

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"

	"github.com/go-redsync/redsync/v4"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	consul "github.com/hashicorp/consul/api"
	"github.com/redis/go-redis/v9"
	etcd "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/client/lock"
)

type library struct {
	name, title string
	// also is the store on which the library runs besides raftcask, if any.
	also testbed.System
	// open is nil for the library of application.py.
	open func(s *settings, name string) (acquirer, error)
}

var libraries = []library{
	{name: "sdk", title: "`client/lock`", open: openSDK},
	{name: "redis-py", title: "redis-py", also: testbed.Redis},
	{name: "redsync", title: "redsync", also: testbed.Redis, open: openRedsync},
	{name: "etcd", title: "etcd's mutex", also: testbed.Etcd, open: openEtcd},
	{name: "consul", title: "Consul's lock", open: openConsul},
}

func (l library) runsOn(s testbed.System) bool { return s == testbed.Raftcask || s == l.also }

// acquirer waits for one lock, and takes it.
type acquirer func(context.Context) (held, error)

// held is a lock that its holder believes to have until lost is closed.
type held struct {
	lost    <-chan struct{}
	release func() error
}

func openSDK(s *settings, name string) (acquirer, error) {
	db, err := client.New(client.Options{Addrs: s.Resp, TLS: s.tls, Username: s.User, Password: s.Password})
	return sdkLock(db, name, ttl), err
}

func sdkLock(db *client.Client, name string, ttl time.Duration) acquirer {
	return func(ctx context.Context) (held, error) {
		l, err := lock.Acquire(ctx, db, name, ttl)
		if err != nil {
			return held{}, err
		}
		return held{l.Context().Done(), l.Release}, nil
	}
}

func openRedsync(s *settings, name string) (acquirer, error) {
	// These are the timeouts of docs/clients.md. Only subscribers need its keep-alives.
	dialer := &tls.Dialer{NetDialer: &net.Dialer{Timeout: 500 * time.Millisecond}, Config: s.tls}
	locks := redsync.New(goredis.NewPool(redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: s.Sentinels,
		Username: s.User, Password: s.Password, SentinelUsername: s.User, SentinelPassword: s.Password,
		Dialer: dialer.DialContext, DialerRetries: 1, DialTimeout: 30 * time.Second, ReadTimeout: 2 * time.Second,
	})))
	return func(ctx context.Context) (held, error) {
		m := locks.NewMutex(name, redsync.WithExpiry(ttl))
		if err := m.LockContext(ctx); err != nil {
			return held{}, err
		}
		ctx, end := context.WithCancel(ctx)
		go keepRedsync(ctx, m, end)
		return held{ctx.Done(), func() error {
			end()
			_, err := m.Unlock()
			return err
		}}, nil
	}, nil
}

// keepRedsync does what redsync leaves to its user: it renews a lock, and calls end when the lock
// is lost or its time is over.
func keepRedsync(ctx context.Context, m *redsync.Mutex, end func()) {
	expiry := time.AfterFunc(time.Until(m.Until()), end)
	defer expiry.Stop()
	sleep(ctx, ttl/3)
	for ctx.Err() == nil {
		extended, err := m.ExtendContext(ctx)
		_, taken := errors.AsType[*redsync.ErrTaken](err)
		switch {
		case extended:
			expiry.Reset(time.Until(m.Until()))
			sleep(ctx, ttl/3)
		case taken:
			end()
		default:
			sleep(ctx, retryPause)
		}
	}
}

func openEtcd(s *settings, name string) (acquirer, error) {
	db, err := etcd.New(etcd.Config{
		Endpoints: s.Etcd, TLS: s.tls, Username: s.User, Password: s.Password,
		DialKeepAliveTime: 10 * time.Second, DialKeepAliveTimeout: 3 * time.Second,
	})
	return etcdMutex(db, name, ttl), err
}

// etcdMutex keeps one session until an error. Then it closes that, to remove any key that is left.
func etcdMutex(db *etcd.Client, name string, ttl time.Duration) acquirer {
	var session *concurrency.Session
	closeAfter := func(err error) error {
		if err != nil {
			err = errors.Join(err, session.Close())
			session = nil
		}
		return err
	}
	return func(ctx context.Context) (_ held, err error) {
		if session == nil {
			session, err = concurrency.NewSession(db, concurrency.WithTTL(int(ttl.Seconds())), concurrency.WithContext(ctx))
			if err != nil {
				return held{}, err
			}
		}
		m := concurrency.NewMutex(session, name)
		if err := m.Lock(session.Ctx()); err != nil {
			return held{}, closeAfter(err)
		}
		return held{session.Done(), func() error { return closeAfter(m.Unlock(session.Ctx())) }}, nil
	}
}

func openConsul(s *settings, name string) (acquirer, error) {
	db, err := consul.NewClient(&consul.Config{
		Address: proxyAddr, Scheme: "https", Token: s.User + ":" + s.Password,
		TLSConfig: consul.TLSConfig{Address: s.tls.ServerName, CAFile: s.CA},
	})
	return func(context.Context) (held, error) {
		l, err := db.LockKey(name)
		if err != nil {
			return held{}, err
		}
		ended, err := l.Lock(nil)
		return held{ended, l.Unlock}, err
	}, err
}

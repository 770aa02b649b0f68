package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const (
	// sentinelPort is where the manual's settings ask for the master. raftcask also serves data there.
	sentinelPort = "7379"
	redisPort    = "6379"

	sentinelConfig = `tls-port ` + sentinelPort + `
sentinel monitor mymaster 10.0.0.1 ` + redisPort + ` 2
sentinel auth-pass mymaster ` + checklist.AdminPassword + `
sentinel down-after-milliseconds mymaster 3000
sentinel failover-timeout mymaster 6000
`
	redisConfig = `tls-port ` + redisPort + `
masterauth ` + checklist.AdminPassword + `
appendonly yes
save ""
repl-diskless-sync-delay 0
`
	// securityConfig is for Redis and its Sentinels.
	securityConfig = `port 0
tls-cert-file %q
tls-key-file %q
tls-ca-cert-file %q
tls-auth-clients no
tls-replication yes
requirepass ` + checklist.AdminPassword + "\n"

	// proxyRise is how long HAProxy needs to use a node again: two health checks.
	proxyRise = 2 * time.Second
)

// store is three nodes of raftcask, or three Redis servers with a Sentinel beside each. Both have
// TLS, and the manual's user for each library.
type store struct {
	system           system
	route            route
	files            *checklist.Files
	users            []string
	proxy            *rig.Process
	bin, dir         string
	network          *netns.Network
	nodes, sentinels [servers]*rig.Process
	master           host // as of the last call of awaitHealthy
}

// start launches the servers. The caller must call close, also after an error.
func (s *store) start(ctx context.Context) (err error) {
	s.files, err = checklist.Write(s.dir, host(0).IP(), host(1).IP(), host(2).IP(), proxyHost.IP())
	if err != nil {
		return err
	}
	s.users, err = printedUsers()
	if err != nil {
		return err
	}
	for h := range host(servers) {
		if err := os.MkdirAll(s.path(h, ""), 0o700); err != nil {
			return err
		}
		if s.system == sentinel {
			if err := s.prepareRedis(h); err != nil {
				return err
			}
		}
		if err := s.startNode(h); err != nil {
			return err
		}
	}
	if err := s.awaitHealthy(ctx); err != nil {
		return err
	}
	if s.system == sentinel {
		return nil
	}
	if err := s.createUsers(ctx); err != nil {
		return err
	}
	if s.route == viaHAProxy {
		return s.startProxy(ctx)
	}
	return nil
}

func (s *store) createUsers(ctx context.Context) error {
	for _, user := range s.users {
		args := []any{"ACL", "SETUSER"}
		for word := range strings.FieldsSeq(user) {
			args = append(args, word)
		}
		if err := poll(ctx, func() error { return s.do(ctx, s.dataAddr(s.master), 0, args...).Err() }); err != nil {
			return err
		}
	}
	return nil
}

func (s *store) startProxy(ctx context.Context) error {
	config, err := proxyConfig()
	if err != nil {
		return err
	}
	path := s.path(proxyHost, ".conf")
	if err := os.WriteFile(path, []byte(config), 0o600); err != nil {
		return err
	}
	s.proxy, err = rig.StartLogged(s.network.Command(proxyHost, rig.Debian13("haproxy", "-n", "1000", "-f", path)...), s.path(proxyHost, ".log"))
	if err != nil {
		return err
	}
	return s.proxy.Await(ctx, stepTimeout, func() error { return s.do(ctx, s.dataAddr(proxyHost), 0, "PING").Err() })
}

func (s *store) close() {
	for _, p := range append(slices.Concat(s.nodes[:], s.sentinels[:]), s.proxy) {
		if p != nil {
			_ = p.Kill() // it is a child of this process
		}
	}
}

func (s *store) path(h host, suffix string) string { return filepath.Join(s.dir, h.IP()+suffix) }

// prepareRedis writes the configuration of a Redis, in which the Sentinels later record its role,
// and starts its Sentinel.
func (s *store) prepareRedis(h host) error {
	security := fmt.Sprintf(securityConfig, s.files.Cert, s.files.Key, s.files.CA)
	config := security + redisConfig
	ofSentinel := security + sentinelConfig
	for i, l := range libraries {
		config += "user " + s.users[i] + "\n"
		ofSentinel += "user " + l.user() + " on >" + checklist.Password + " +@all\n"
	}
	if h > 0 {
		config += "replicaof 10.0.0.1 " + redisPort + "\n"
	}
	err := errors.Join(
		os.WriteFile(s.path(h, ".conf"), []byte(config), 0o600),
		os.WriteFile(s.path(h, "-sentinel.conf"), []byte(ofSentinel), 0o600))
	if err != nil {
		return err
	}
	cmd := s.network.Command(h, rig.Debian13("redis-server", s.path(h, "-sentinel.conf"), "--sentinel")...)
	s.sentinels[h], err = rig.StartLogged(cmd, s.path(h, "-sentinel.log"))
	return err
}

func (s *store) startNode(h host) (err error) {
	args := rig.Debian13("redis-server", s.path(h, ".conf"), "--dir", s.path(h, ""))
	if s.system != sentinel {
		args = slices.Concat([]string{
			s.bin, "serve", "--id", fmt.Sprint("n", h+1), "--data", s.path(h, ""),
			"--resp-addr", h.IP(), "--http-addr", h.IP(), "--peer-addr", h.IP(), "--gossip-addr", h.IP(),
			"--join", "10.0.0.1,10.0.0.2,10.0.0.3", "--bootstrap-expect", "3",
		}, s.files.Flags(h.Addr("26379")))
	}
	cmd := s.network.Command(h, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // it may be frozen
	s.nodes[h], err = rig.StartLogged(cmd, s.path(h, ".log"))
	return err
}

// restart stops a server gracefully, and starts it again at once.
func (s *store) restart(ctx context.Context, h host) error {
	if err := s.nodes[h].Stop(stepTimeout); err != nil {
		return err
	}
	if err := s.startNode(h); err != nil {
		return err
	}
	err := s.awaitHealthy(ctx)
	if s.route == viaHAProxy {
		sleep(ctx, proxyRise)
	}
	return err
}

// awaitSuccessor waits until a Sentinel names a new master.
func (s *store) awaitSuccessor(ctx context.Context) error {
	return poll(ctx, func() error {
		named, err := s.namedBy(ctx, (s.master+1)%servers)
		if err == nil && named == s.master {
			return errors.New("no other server has become the master")
		}
		return err
	})
}

// awaitHealthy waits until the store can survive the next failure, and updates master.
func (s *store) awaitHealthy(ctx context.Context) error {
	return poll(ctx, func() (err error) {
		s.master, err = s.namedBy(ctx, 0)
		for h := host(0); h < servers && err == nil; h++ {
			err = s.check(ctx, h)
		}
		return err
	})
}

// check fails unless a server and its Sentinel follow master.
func (s *store) check(ctx context.Context, h host) error {
	if named, err := s.namedBy(ctx, h); err != nil || named != s.master {
		return errors.Join(err, errors.New("the Sentinels do not agree"))
	}
	if s.system != sentinel { // a node answers a read only when it has caught up
		return s.do(ctx, s.dataAddr(h), 0, "LLEN", "none").Err()
	}
	role, err := s.do(ctx, s.dataAddr(h), 0, "ROLE").Slice()
	want := fmt.Sprintf("[slave %s %s connected ", s.master.IP(), redisPort)
	if h == s.master {
		want = "[master "
	}
	if err != nil || !strings.HasPrefix(fmt.Sprint(role), want) {
		return errors.Join(err, fmt.Errorf("%s has the role %v", h.IP(), role))
	}
	return nil
}

// namedBy returns the master that a Sentinel names, if that Sentinel knows all other servers.
func (s *store) namedBy(ctx context.Context, h host) (host, error) {
	view, err := s.do(ctx, h.Addr(sentinelPort), 0, "SENTINEL", "MASTER", "mymaster").StringSlice()
	if err != nil {
		return 0, err
	}
	field := func(name string) string { return view[slices.Index(view, name)+1] }
	complete := field("num-slaves") == "2" && field("num-other-sentinels") == "2"
	for master := range host(servers) {
		if complete && field("flags") == "master" && field("ip") == master.IP() {
			return master, nil
		}
	}
	return 0, fmt.Errorf("the Sentinel at %s is not ready: %v", h.IP(), view)
}

func (s *store) dataAddr(h host) string {
	if s.system == sentinel {
		return h.Addr(redisPort)
	}
	return h.Addr(sentinelPort)
}

// do sends one command on a new connection, as the operator.
func (s *store) do(ctx context.Context, addr string, db int, args ...any) *redis.Cmd {
	client := redis.NewClient(&redis.Options{
		Addr: addr, DB: db, Dialer: s.dial, Password: checklist.AdminPassword,
		Protocol: 2, DisableIdentity: true, MaxRetries: -1, DialerRetries: 1,
	})
	defer func() { _ = client.Close() }() // the reply has been read
	return client.Do(ctx, args...)
}

func (s *store) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	conn, err := s.network.Dial(ctx, workerHost, addr)
	if err != nil {
		return nil, err
	}
	return tls.Client(conn, s.files.TLS()), nil
}

// poll is rig.Until with longer pauses, because several clusters share the processors.
func poll(ctx context.Context, ok func() error) error {
	return rig.Until(ctx, stepTimeout, func() error {
		err := ok()
		if err != nil {
			sleep(ctx, 200*time.Millisecond)
		}
		return err
	})
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

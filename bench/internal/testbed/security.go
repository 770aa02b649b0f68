package testbed

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"

	etcd "go.etcd.io/etcd/client/v3"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// etcdRoot is the name of etcd's administrator, and of that user's role.
const etcdRoot = "root"

// security is what the nodes of a secured cluster share.
type security struct {
	files    *checklist.Files
	admin    string
	prefixes []string
	// token is the string that all clients of etcd log in with. etcd runs bcrypt at each login with
	// a password, so 256 clients would keep it busy for many seconds.
	token atomic.Value
}

func newSecurity(o Options) (*security, error) {
	if err := os.MkdirAll(o.Dir, 0o700); err != nil {
		return nil, err
	}
	var hosts []string
	for h := range netns.Host(netns.Hosts) { // any of them may be a load balancer
		hosts = append(hosts, h.IP())
	}
	files, err := checklist.Write(o.Dir, hosts...)
	if err != nil {
		return nil, err
	}
	s := &security{files: files, admin: "default", prefixes: o.Prefixes}
	if o.System == Etcd {
		s.admin = etcdRoot
	}
	return s, nil
}

// Files returns the certificates of a secured cluster.
func (c *Cluster) Files() *checklist.Files { return c.security.files }

// Endpoint returns how an application reaches Addr. A node of etcd forgets its tokens when it
// restarts, so call Endpoint again after Restart.
func (n *Node) Endpoint() Endpoint {
	if n.security == nil {
		return Endpoint{Addr: n.Addr(), machines: n.machines}
	}
	token, _ := n.security.token.Load().(string)
	return Endpoint{Addr: n.Addr(), TLS: n.clientTLS(), User: checklist.User, Password: checklist.Password, token: token, machines: n.machines}
}

// Admin returns how the operator reaches one of the node's addresses.
func (n *Node) Admin(addr string) Endpoint {
	if n.security == nil {
		return Endpoint{Addr: addr, machines: n.machines}
	}
	return Endpoint{Addr: addr, TLS: n.clientTLS(), User: n.security.admin, Password: checklist.AdminPassword, machines: n.machines}
}

func (n *Node) clientTLS() *tls.Config {
	if n.withoutTLS {
		return nil
	}
	return n.security.files.TLS()
}

func (s *security) etcdArgs(n *Node) []string {
	return []string{
		"--cert-file", s.files.Cert, "--key-file", s.files.Key,
		"--peer-cert-file", s.files.Cert, "--peer-key-file", s.files.Key,
		"--peer-trusted-ca-file", s.files.CA, "--peer-client-cert-auth",
		// On a TLS port that also serves HTTP, etcd passes gRPC through Go's slower HTTP/2 server.
		"--listen-client-http-urls", n.url(n.httpAddr),
		// By default, a node drops a token that it has not seen for five minutes.
		"--auth-token-ttl", "86400",
	}
}

// redisArgs also defines the user, because Redis neither stores nor replicates ACL SETUSER.
func (s *security) redisArgs(n *Node) []string {
	args := []string{
		"--port", "0", "--tls-port", strconv.Itoa(n.portOf(respPort)), "--tls-replication", "yes", "--tls-auth-clients", "no",
		"--tls-cert-file", s.files.Cert, "--tls-key-file", s.files.Key, "--tls-ca-cert-file", s.files.CA,
		"--requirepass", checklist.AdminPassword, "--masterauth", checklist.AdminPassword, "--user",
	}
	return append(args, s.userCommand()[2:]...)
}

func (s *security) userCommand() []string {
	var patterns []string
	for _, prefix := range s.prefixes {
		patterns = append(patterns, prefix+"*")
	}
	return checklist.CreateUser(patterns...)
}

// createUser creates the user of the applications, if a secured cluster lacks it.
func (c *Cluster) createUser(ctx context.Context) error {
	if c.security == nil || c.options.System == Redis {
		return nil
	}
	admin := c.Leader.Admin(c.Leader.Addr())
	if c.options.System == Etcd {
		return c.security.createEtcdUsers(ctx, admin)
	}
	known, err := admin.Do(ctx, "ACL", "GETUSER", checklist.User)
	if err != nil {
		return err
	}
	if !known.IsNil() { // a reset of its password would end a login that is under way at a follower
		return nil
	}
	_, err = admin.Do(ctx, c.security.userCommand()...)
	return err
}

func (s *security) createEtcdUsers(ctx context.Context, admin Endpoint) error {
	client, err := admin.DialEtcd()
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // all requests were answered
	status, err := client.AuthStatus(ctx)
	if err != nil {
		return err
	}
	if status.Enabled { // the cluster has resumed from its data
		return nil
	}
	for name, password := range map[string]string{etcdRoot: checklist.AdminPassword, checklist.User: checklist.Password} {
		_, userErr := client.UserAdd(ctx, name, password)
		_, roleErr := client.RoleAdd(ctx, name)
		_, grantErr := client.UserGrantRole(ctx, name, name)
		if err := errors.Join(userErr, roleErr, grantErr); err != nil {
			return err
		}
	}
	for _, prefix := range s.prefixes {
		_, err := client.RoleGrantPermission(ctx, checklist.User, prefix, etcd.GetPrefixRangeEnd(prefix), etcd.PermissionType(etcd.PermReadWrite))
		if err != nil {
			return err
		}
	}
	_, err = client.AuthEnable(ctx)
	return err
}

// logIn keeps the slow check of the password out of all measurements. etcd answers it with a token
// for all nodes, and each node of raftcask remembers the result.
func (c *Cluster) logIn(ctx context.Context) error {
	if c.security == nil {
		return nil
	}
	if c.options.System == Etcd {
		return c.security.renewToken(ctx, c.Leader)
	}
	for _, n := range c.Nodes {
		if _, err := n.Endpoint().Do(ctx, "PING"); err != nil {
			return fmt.Errorf("log in at %s: %w", n.Addr(), err)
		}
	}
	return nil
}

func (s *security) renewToken(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client, err := Endpoint{Addr: n.EtcdAddr, TLS: s.files.TLS(), machines: n.machines}.DialEtcd()
	if err != nil {
		return err
	}
	defer func() { _ = client.Close() }() // all requests were answered
	login, err := client.Authenticate(ctx, checklist.User, checklist.Password)
	if err != nil {
		return err
	}
	s.token.Store(login.Token)
	return nil
}

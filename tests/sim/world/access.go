package world

// Half of the seeds run the cluster of the production checklist, and the others a bare one. This
// file has the difference: the settings of the nodes, and how each kind of client gets in.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// security is what nodes and clients need for the checklist's cluster. It is zero in a bare one.
type security struct {
	files                 *checklist.Files
	application, operator account
}

// account is a user as its clients know it.
type account struct {
	harness.Access
	etcdToken string // set by createUser; it is valid on every node
}

// newSecurity writes real files, because nodes and the command line read certificates from no
// other disk. Their paths are relative, so that they are the same in each replay.
func newSecurity(machines []*machine) security {
	var hosts []string
	for _, m := range machines {
		hosts = append(hosts, m.addr.String())
	}
	s := security{files: must(checklist.Write(".", hosts...))}
	s.application.Access = harness.Access{TLS: s.files.TLS(), User: checklist.User, Password: checklist.Password}
	s.operator.Access = harness.Access{TLS: s.files.TLS(), User: "default", Password: checklist.AdminPassword}
	return s
}

// configure does what checklist.Files.Flags does, except for the settings that the operator changes.
func (s *security) configure(cfg *server.Config, sentinel server.Address) {
	cfg.Password, cfg.Policy.RedisMode = checklist.AdminPassword, policy.Sentinel
	cfg.ClientTLS = server.ClientTLS{Cert: s.files.Cert, Key: s.files.Key}
	cfg.Sentinel = sentinel
}

// withLogin completes a command line of the operator, if it connects to the cluster.
func (s *security) withLogin(args []string) []string {
	i := slices.Index(args, "--addr")
	if s.files == nil || i < 0 {
		return args
	}
	login := "rediss://:" + s.operator.Password + "@" // a simulated computer reads no --password-file
	args = append(slices.Clone(args), "--tls-ca", s.files.CA)
	args[i+1] = login + strings.ReplaceAll(args[i+1], ",", ","+login)
	return args
}

// createUser creates the user of the programs, and gets the tokens for etcd's port.
func (w *world) createUser() error {
	m := w.anyMachine()
	var writers sync.WaitGroup
	defer writers.Wait()
	if other := m.other(); other != m {
		writers.Go(func() { w.writePaused(other) })
		time.Sleep(time.Second)
	}
	if _, err := w.ask(m, append(checklist.CreateUser("*"), "+etcd")...); err != nil {
		return err
	}
	c := dialGRPC(w.desk, w.anyMachine())
	defer c.close()
	for _, a := range []*account{&w.security.operator, &w.security.application} {
		login, err := timed(context.Background(), pb.NewAuthClient(c).Authenticate, &pb.AuthenticateRequest{Name: a.User, Password: a.Password})
		if err != nil {
			return fmt.Errorf("log in to etcd's port as %s: %w", a.User, err)
		}
		a.etcdToken = login.Token
	}
	return nil
}

// writePaused lets a write of the user default wait for two seconds. Each node has salted that
// user's password by itself, so the first change of the users must not be taken for a new password.
func (w *world) writePaused(m *machine) {
	if !w.send(m, "CLIENT", "PAUSE", "2000", "WRITE") {
		return
	}
	c := plain{net: w.desk.asOperator(), addr: m.at(respPort)}
	defer c.close()
	e := c.exchange(10*time.Second, "DEL", "operator")
	if w.objects(rightRefusals, refusal.CauseOf(fmt.Sprint(e.reply)) == refusal.NewUsers, false) {
		w.violate(rightRefusals, "", "%s has refused a write of default, who has not changed: %v", m.name, e.reply)
	}
}

// checkDenials objects if a node has denied the programs' user a command since its start. Most
// programs just try again after an error, so they would check nothing, and nobody would notice.
// Logins are left to checkError, because the log also has those that got CLUSTERDOWN.
func (w *world) checkDenials() {
	for _, m := range w.machines {
		reply, _ := w.ask(m, "ACL", "LOG", "128") // the operator may be restarting the node
		entries, _ := reply.([]any)
		for _, entry := range entries {
			text := fmt.Sprint(entry)
			if strings.Contains(text, " username "+checklist.User+" ") && !strings.Contains(text, " reason auth ") {
				w.violate(rightRefusals, "", "the ACL LOG of %s has %s", m.name, text)
			}
		}
	}
}

// dialer opens all connections of one user on one computer.
type dialer struct {
	*account
	w       *world
	process *simnet.Process
}

// newDialer starts a computer, whose clients log in as the restricted user.
func (w *world) newDialer(addr netip.Addr) dialer {
	return dialer{&w.security.application, w, w.net.Start(addr)}
}

// asOperator returns a dialer on the same computer that logs in as default.
func (d dialer) asOperator() dialer {
	d.account = &d.w.security.operator
	return d
}

// dialRedis connects to a Redis or Sentinel port within a second. The handshake and the login have
// the timeout of a command, because the node must answer them.
func (d dialer) dialRedis(addr string, timeout time.Duration) (conn net.Conn, err error) {
	err = within(time.Second, func(ctx context.Context) error {
		conn, err = d.process.Dial(ctx, addr)
		return err
	})
	if err != nil || !d.w.plan.checklist {
		return conn, err
	}
	began := time.Now()
	err = within(timeout, func(ctx context.Context) error {
		conn, err = d.Enter(ctx, conn)
		return err
	})
	if text, refused := errors.AsType[harness.RedisError](err); refused {
		d.w.checkError(addr, d.Auth(), string(text), began)
	}
	return conn, err
}

// ask is workload.Ask.
func (d dialer) ask(m *machine, timeout time.Duration, args ...string) (reply any, answered bool) {
	return workload.AskAs(d.Access, d.process.DialContext, m.at(respPort), timeout, args...)
}

func (d dialer) workloadOptions(pace time.Duration) workload.Options {
	return workload.Options{
		Addrs: d.w.addrs(respPort), HTTPAddrs: d.w.addrs(httpPort), Pace: pace,
		Dial: d.process.DialContext, TLS: d.TLS, User: d.User, Password: d.Password,
	}
}

func (d dialer) newSDK() *client.Client {
	return must(client.New(client.Options{
		Addrs: d.w.addrs(respPort), Dialer: d.process.DialContext, TLS: d.TLS, Username: d.User, Password: d.Password,
	}))
}

func (d dialer) httpTransport() *http.Transport {
	return &http.Transport{DialContext: d.process.DialContext, TLSClientConfig: d.TLS, TLSHandshakeTimeout: 10 * time.Second}
}

func (d dialer) url(addr string) string {
	if d.TLS == nil {
		return "http://" + addr
	}
	return "https://" + addr
}

func (d dialer) consulToken() string {
	if d.Password == "" {
		return ""
	}
	return d.User + ":" + d.Password
}

func (d dialer) grpcCredentials() credentials.TransportCredentials {
	if d.TLS == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(d.TLS)
}

package server

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/transition"
)

// hardening is a cluster with all ports for clients, which begins without TLS and without a
// password.
type hardening struct {
	*rack
	files *checklist.Files
}

func withHardening(t *testing.T, test func(h hardening)) {
	withRack(t, 3, openAllPorts, func(r *rack) {
		files, err := checklist.Write(r.t.TempDir())
		if err != nil {
			r.t.Fatal(err)
		}
		test(hardening{r, files})
	})
}

func openAllPorts(cfg *Config) {
	host := hostOf(cfg.Resp.Bind)
	cfg.Sentinel.Bind, cfg.Etcd.Bind, cfg.HTTPAPI = host+":26379", host+":2379", "open"
}

// restart gives the nodes a certificate and further settings, one node at a time.
func (h hardening) restart(change func(cfg *Config), machines ...*rackMachine) {
	for _, m := range machines {
		m.change = func(cfg *Config) {
			openAllPorts(cfg)
			cfg.ClientTLS = ClientTLS{Cert: h.files.Cert, Key: h.files.Key}
			change(cfg)
		}
		m.stop()
		m.start()
		h.await("the node is ready", m.ready)
		time.Sleep(3 * time.Second) // for the reports of the other nodes
	}
}

func (h hardening) lead(m *rackMachine) {
	h.await("the leadership has moved", func() bool {
		if leader := h.leader(); leader != m {
			_, _ = leader.node().Administer(h.t.Context(), cluster.AdminRequest{Op: cluster.AdminTransfer, Node: m.name})
		}
		return h.leader() == m
	})
	time.Sleep(time.Second)
}

// connect uses TLS unless secure is nil.
func (h hardening) connect(m *rackMachine, port int, secure *tls.Config) rackConn {
	conn, err := h.client.Dial(h.t.Context(), fmt.Sprint(m.ip, ":", port))
	if err != nil {
		h.t.Fatal(err)
	}
	if secure != nil {
		conn = tls.Client(conn, secure)
	}
	return rackConn{h.t, conn, bufio.NewReader(conn)}
}

// request returns the status and the body, or the error.
func (h hardening) request(m *rackMachine, port int, secure *tls.Config, line, body string) string {
	dial := func(context.Context, string, string) (net.Conn, error) { return h.connect(m, port, nil), nil }
	client := nethttp.Client{Transport: &nethttp.Transport{DialContext: dial, TLSClientConfig: secure, DisableKeepAlives: true}}
	method, path, _ := strings.Cut(line, " ")
	scheme := map[bool]string{true: "https://", false: "http://"}[secure != nil]
	if login, rest, found := strings.Cut(path, "@"); found {
		scheme, path = scheme+login+"@", rest
	}
	request, err := nethttp.NewRequestWithContext(h.t.Context(), method, scheme+m.ip.String()+path, strings.NewReader(body))
	if err != nil {
		h.t.Fatal(err)
	}
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	text, _ := io.ReadAll(response.Body)
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

// served returns the ports of a node that accept a write or answer as a Sentinel.
func (h hardening) served(m *rackMachine, secure *tls.Config) (ports string) {
	ask := func(port int, line string) string {
		conn := h.connect(m, port, secure)
		defer func() { _ = conn.Close() }()
		return conn.send(line).next()
	}
	for _, port := range []struct{ name, got, want string }{
		{"Redis", ask(7379, "SET k v"), "+OK"},
		{"Sentinel", ask(26379, "ROLE"), "sentinel"},
		{"HTTP", h.request(m, 8379, secure, "PUT /v1/kv/k", "v"), "200"},
		{"etcd", h.request(m, 2379, secure, "POST /v3/kv/put", `{"key":"aw=="}`), "200"},
	} {
		if strings.HasPrefix(port.got, port.want) {
			ports += " " + port.name
		}
	}
	return strings.TrimSpace(ports)
}

const allPorts = "Redis Sentinel HTTP etcd"

func (h hardening) wantServed(who string, secure *tls.Config, want string) {
	h.t.Helper()
	for _, m := range h.machines {
		if got := h.served(m, secure); got != want {
			h.t.Errorf("%s serves %s at %q, want %q", m.name, who, got, want)
		}
	}
}

// doctorSays checks the findings about security.
func (h hardening) doctorSays(want bool, texts ...string) {
	h.t.Helper()
	time.Sleep(3 * time.Second)
	node := h.leader().node()
	status := node.ClusterStatus(h.t.Context())
	var said string
	for _, f := range doctor.Check(doctor.Answer{Members: node.MembersOf(&status)}).Findings {
		if f.Check == "security" {
			said += fmt.Sprintln(f.Status, f.Nodes, f.Text, f.Remedy)
		}
	}
	for _, text := range texts {
		if strings.Contains(said, text) != want {
			h.t.Errorf("doctor must say %q: %t; it says\n%s", text, want, said)
		}
	}
}

func makeOptional(what transition.Optional) func(*Config) {
	return func(cfg *Config) { cfg.Optional = what }
}

func TestClientsWithAndWithoutTLSAreServedWhileItIsAdded(t *testing.T) {
	t.Parallel()
	withHardening(t, func(h hardening) {
		for _, m := range h.machines {
			h.restart(makeOptional(transition.Optional{TLS: true}), m)
			h.wantServed("an old client", nil, allPorts)
		}
		h.wantServed("a new client", h.files.TLS(), allPorts)
		for secure, want := range map[*tls.Config]string{nil: "http://10.0.0.3:2379", h.files.TLS(): "https://10.0.0.3:2379"} {
			if got := h.request(h.machines[0], 2379, secure, "POST /v3/cluster/member/list", "{}"); !strings.Contains(got, want) {
				h.t.Errorf("the members lack %s: %s", want, got)
			}
		}

		old := h.connect(h.machines[1], 7379, nil)
		old.send("PING").gets("+PONG")
		time.Sleep(5 * time.Minute)
		h.wantServed("a new client", h.files.TLS(), allPorts)
		h.doctorSays(true, "action [n1 n2 n3] --tls-optional", "10.0.1.1 (Redis port, connected)",
			"(Sentinel port, left 5 minutes ago)", "(HTTP port, left 5 minutes ago)", "(etcd port, left 5 minutes ago)")
		_ = old.Close()
		h.doctorSays(false, "connected")

		for _, m := range h.machines {
			h.restart(func(*Config) {}, m)
			h.wantServed("a new client", h.files.TLS(), allPorts)
		}
		h.wantServed("an old client", nil, "")
		h.connect(h.machines[0], 26379, nil).send("PING").gets("-NOAUTH this port needs TLS")
		h.doctorSays(false, "optional")
	})
}

func TestOptionalTLSAndCertificatesWeakenNoLogin(t *testing.T) {
	t.Parallel()
	withHardening(t, func(h hardening) {
		authority, secret := certtest.Authority(h.t), checklist.Secret
		withCertificate := func(by certtest.Pair) *tls.Config {
			own := by.Issue(h.t, "app", -time.Hour, certtest.Year)
			pair, err := tls.LoadX509KeyPair(own.Cert, own.Key)
			if err != nil {
				h.t.Fatal(err)
			}
			secure := h.files.TLS()
			secure.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
			return secure
		}
		optional := func(insecure bool) func(*Config) {
			return func(cfg *Config) {
				cfg.ClientTLS.CA, cfg.Optional = authority.Cert, transition.Optional{TLS: true, Certificate: true}
				cfg.Access, cfg.HTTPAPI = Access{Secret: secret, AlsoOpen: insecure}, "open"
			}
		}
		h.restart(optional(true), h.machines...)
		h.wantServed("a client with a certificate", withCertificate(authority), allPorts)
		h.doctorSays(true, "--mtls-optional lets clients in without a certificate; none has come")
		h.wantServed("an old client", h.files.TLS(), allPorts)
		h.doctorSays(true, "without a certificate: ", "Redis port", "Sentinel port", "HTTP port", "etcd port")
		h.connect(h.leader(), 7379, nil).send("PING").gets("+PONG")
		h.doctorSays(true, "without a certificate: 10.0.1.1 (Redis port, connected)", "without --tls-optional and --mtls-optional")

		// Now only a certificate lets a client of another machine in.
		h.restart(optional(false), h.machines...)
		h.wantServed("a client with a certificate", withCertificate(authority), allPorts)
		h.wantServed("a client without TLS", nil, "")
		h.wantServed("a client without a certificate", h.files.TLS(), "")
		h.wantServed("a client of another authority", withCertificate(certtest.Authority(h.t)), "")

		h.connect(h.leader(), 7379, withCertificate(authority)).send("ACL SETUSER default >secret").gets("+OK")
		time.Sleep(time.Second)
		h.wantServed("a client without the password", withCertificate(authority), "")
		h.wantServed("a client without TLS and the password", nil, "")
		h.connect(h.leader(), 7379, nil).send("AUTH secret").gets("+OK")
	})
}

func TestSentinelNamesAnAddressThatItsAskerCanUse(t *testing.T) {
	t.Parallel()
	withHardening(t, func(h hardening) {
		const master = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
		first, second, third := h.machines[0], h.machines[1], h.machines[2]
		withPlainAddr := func(cfg *Config) { cfg.ClientTLS.PlainAddr = hostOf(cfg.Resp.Bind) + ":6379" }
		h.restart(withPlainAddr, first)
		h.lead(second)
		h.connect(first, 26379, h.files.TLS()).send(master).gets("10.0.0.1 7379") // the leader lacks TLS
		h.connect(first, 6379, nil).send(master).gets("10.0.0.2 7379")
		if others := h.connect(third, 26379, nil).send("SENTINEL SENTINELS mymaster").next(); strings.Contains(others, "10.0.0.1") || !strings.Contains(others, "10.0.0.2") {
			h.t.Errorf("a client without TLS is sent to these Sentinels: %s", others)
		}

		listener := h.connect(third, 26379, nil)
		listener.send("SUBSCRIBE +switch-master").next()
		h.lead(first)
		listener.gets("message +switch-master mymaster 10.0.0.2 7379 10.0.0.1 6379")
		h.connect(third, 26379, nil).send(master).gets("10.0.0.1 6379")

		h.restart(withPlainAddr, second)
		h.lead(first)
		h.connect(second, 6379, nil).send(master).gets("10.0.0.1 6379")
		h.connect(second, 26379, h.files.TLS()).send(master).gets("10.0.0.1 7379")

		// The third node now has both kinds of subscribers.
		h.restart(makeOptional(transition.Optional{TLS: true}), third)
		h.lead(first)
		listeners := map[rackConn]string{
			h.connect(third, 26379, nil): "6379", h.connect(third, 26379, h.files.TLS()): "7379", h.connect(first, 6379, nil): "6379",
		}
		for listener := range listeners {
			listener.send("SUBSCRIBE +switch-master").next()
		}
		h.lead(second)
		for listener, port := range listeners {
			listener.gets("message +switch-master mymaster 10.0.0.1 " + port + " 10.0.0.2 " + port)
		}
		if got := h.connect(third, 26379, nil).send("INFO sentinel").next(); !strings.Contains(got, "address=10.0.0.2:6379") {
			h.t.Error(got)
		}
		if got := h.request(third, 2379, nil, "POST /v3/cluster/member/list", "{}"); strings.Contains(got, "https") {
			h.t.Errorf("a client without TLS gets members that refuse it: %s", got)
		}

		h.restart(func(*Config) {}, first)
		h.lead(first)
		h.connect(third, 26379, nil).send(master).gets("10.0.0.3 7379")
		redirected := h.connect(third, 7379, nil)
		redirected.send("CLIENT CAPA redirect").next()
		redirected.send("SET k v").gets("+OK")
	})
}

func TestSilentConnectionsHaveTheirUsualLimitsWhileTLSIsOptional(t *testing.T) {
	t.Parallel()
	withHardening(t, func(h hardening) {
		m := h.machines[0]
		h.restart(func(cfg *Config) { cfg.Optional.TLS, cfg.MaxClients = true, 2000 }, m)
		wantClosedAfter := func(limit time.Duration, ports ...int) {
			for _, port := range ports {
				began := time.Now()
				if got := h.connect(m, port, nil).next(); got != "EOF" || time.Since(began).Round(time.Second) != limit {
					h.t.Errorf("a silent connection at %d gets %s after %v", port, got, time.Since(began))
				}
			}
		}
		var pool []rackConn // it connects long before its first command
		for range 1200 {
			pool = append(pool, h.connect(m, 7379, nil))
		}
		lazy := h.connect(m, 7379, h.files.TLS())
		wantClosedAfter(5*time.Second, 8379)
		wantClosedAfter(10*time.Second, 2379)
		for _, conn := range append(pool, lazy) {
			conn.send("PING").gets("+PONG")
		}
		if got := m.server.Load().resp.Stats(); got.Clients != len(pool)+1 || got.Accepted != uint64(got.Clients) {
			h.t.Errorf("a connection counts twice, or not at all: %+v", got)
		}
		for _, conn := range pool {
			_ = conn.Close()
		}
		lazy.send("ACL SETUSER default >secret").gets("+OK")
		wantClosedAfter(10*time.Second, 7379, 26379)
		for _, port := range []int{7379, 8379, 2379} {
			h.connect(m, port, nil)
		}
		m.stop() // must not hang
	})
}

func TestFirstPasswordLocksOutOnlyTheClientsThatDoctorHasNamed(t *testing.T) {
	t.Parallel()
	withHardening(t, func(h hardening) {
		m := h.leader()
		old, changed := m.dial("PING"), h.connect(m, 26379, nil)
		h.doctorSays(false, "without a login")
		old.send("ACL SETUSER app on >secret ~* +@all").gets("+OK")
		changed.send("AUTH app secret").gets("+OK")
		changed.send("PING").gets("+PONG")
		late := h.connect(h.roles()[1], 26379, nil)
		h.doctorSays(true, "without a login: 10.0.1.1 (Redis port, connected)")
		if got := h.request(m, 8379, nil, "GET app:secret@/metrics", ""); !strings.HasPrefix(got, "200") {
			h.t.Error(got)
		}
		h.doctorSays(false, "Sentinel port", "HTTP port")
		late.send("PING").gets("+PONG")
		h.doctorSays(true, "(Sentinel port, connected)")
		late.send("AUTH app secret").gets("+OK")
		h.wantServed("an old client", nil, allPorts)
		h.doctorSays(true, "(Sentinel port, left ", "(HTTP port, left ", "(etcd port, left ")

		old.send("ACL SETUSER default >other").gets("+OK")
		time.Sleep(time.Second)
		old.send("PING").gets("-NOAUTH")
		changed.send("PING").gets("+PONG")
		late.send("PING").gets("+PONG")
		h.doctorSays(false, "without a login")
	})
}

func TestOnlyAReachablePlainAddressIsAdvertised(t *testing.T) {
	for _, c := range [][3]string{
		{"unix:///run/a:1,127.0.0.1:6379,10.0.0.1:6380", "db1:7379", "10.0.0.1:6380"},
		{":6379", "db1:7379", "db1:6379"},
		{"[::]:6379", "[2001:db8::1]:7379", "[2001:db8::1]:6379"},
		{"127.0.0.1:6379", "db1:7379", ""},
		{"127.0.0.1:6379", "127.0.0.1:7379", "127.0.0.1:6379"},
	} {
		if got := advertisedPlain(c[0], c[1]); got != c[2] {
			t.Errorf("%q: got %q", c, got)
		}
	}
}

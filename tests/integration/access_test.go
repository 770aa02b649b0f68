package integration

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/transport"
)

// TestOpenClusterIsClosedWhileItServes: three nodes without a secret get one. Meanwhile no call of
// the SDK may fail.
func TestOpenClusterIsClosedWhileItServes(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Env = []string{"RAFTCASK_SECRET="} // the node must not find a secret
	}
	c.StartAll()
	c.WaitReady()
	load := harness.StartWriters(t, c, 2)
	file := filepath.Join(c.Dir, "secret")
	if err := os.WriteFile(file, []byte(transport.NewSecret().Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	restart := func(more ...string) {
		t.Helper()
		for _, n := range c.Nodes {
			n.Stop()
			flags := n.Flags
			n.Flags = append(slices.Clone(flags), more...)
			n.Start()
			n.Flags = flags
			n.WaitReady()
			load.WaitForProgress(t, 50)
		}
	}
	restart("--secret-file", file, "--insecure")
	restart("--secret-file", file)
	load.StopAndCheckAll(t, c.Nodes[1])
}

// makeCertificate writes a self-signed certificate for 127.0.0.1, and its key.
func makeCertificate(t *testing.T, cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	for path, block := range map[string]*pem.Block{key: {Type: "EC PRIVATE KEY", Bytes: secret}, cert: {Type: "CERTIFICATE", Bytes: der}} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestClientsUseTLS: a node with a certificate accepts only TLS on its usual ports, can demand a
// certificate from clients, and uses a new certificate without a restart. The usual libraries can
// connect and log in.
func TestClientsUseTLS(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	file := func(name string) string { return filepath.Join(c.Dir, name) }
	makeCertificate(t, file("server.pem"), file("server.key"))
	makeCertificate(t, file("client.pem"), file("client.key"))
	n, plain := c.Nodes[0], harness.FreeAddr(t)
	n.Flags = append(n.Flags, "--tls-cert", file("server.pem"), "--tls-key", file("server.key"), "--tls-client-ca", file("client.pem"), "--plain-addr", plain)
	n.Start()
	with := []string{"--addr", n.Resp, "--tls-ca", file("server.pem"), "--tls-cert", file("client.pem"), "--tls-key", file("client.key")}
	set := func(flags ...string) harness.Result {
		return harness.RunCLI(t, time.Minute, append([]string{"set", "k", "v", "--timeout", "2s"}, flags...)...)
	}
	harness.Eventually(t, harness.ReadyTimeout, "a client with a certificate writes", func() error {
		if o := set(with...); o.Code != 0 {
			return fmt.Errorf("%v", o)
		}
		return nil
	})
	for what, flags := range map[string][]string{
		"without TLS": with[:2], "without a certificate": with[:4],
		"with a certificate of its own": {"--addr", n.Resp, "--tls-ca", file("server.pem"), "--tls-cert", file("server.pem"), "--tls-key", file("server.key")},
	} {
		if o := set(flags...); o.Code != 1 {
			t.Errorf("%s: %v", what, o)
		}
	}
	mustSay(t, 0, "OK", "set", "k", "v", "--addr", plain) // the SDK finds the leader
	librariesUseTLS(t, n, plain, file)

	makeCertificate(t, file("server.pem"), file("server.key"))
	if o := set(with...); o.Code != 0 { // the client reads the new certificate too
		t.Errorf("with the new certificate: %v", o)
	}
}

// librariesUseTLS lets each client log in, as a user with few permissions, and write one key.
func librariesUseTLS(t *testing.T, n *harness.Node, plain string, file func(string) string) {
	t.Helper()
	const user, password = "app", "for the app"
	pair, err := tls.LoadX509KeyPair(file("client.pem"), file("client.key"))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file("server.pem"))
	if err != nil {
		t.Fatal(err)
	}
	secure := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	secure.RootCAs.AppendCertsFromPEM(text)
	admin := goredis.NewClient(&goredis.Options{Addr: n.Resp, TLSConfig: secure})
	defer func() { _ = admin.Close() }() // all commands were answered
	if err := admin.Do(t.Context(), "ACL", "SETUSER", user, "on", ">"+password, "~app:*", "+@all", "-@dangerous", "+info").Err(); err != nil {
		t.Fatal(err)
	}
	for _, own := range []*goredis.Options{{Addr: n.Resp, TLSConfig: secure}, {Addr: plain}} {
		sentinel := goredis.NewSentinelClient(own)
		leader, err := sentinel.GetMasterAddrByName(t.Context(), "mymaster").Result()
		if err != nil || net.JoinHostPort(leader[0], leader[1]) != own.Addr {
			t.Errorf("a client of %s is sent to %v, %v", own.Addr, leader, err)
		}
		_ = sentinel.Close() // all commands were answered
	}

	rdb := goredis.NewClient(&goredis.Options{Addr: n.Resp, TLSConfig: secure, Username: user, Password: password})
	defer func() { _ = rdb.Close() }() // all commands were answered
	if err := rdb.Set(t.Context(), "app:go-redis", "v", 0).Err(); err != nil {
		t.Errorf("go-redis: %v", err)
	}
	other, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{n.Resp}, ForceSingleClient: true, DisableCache: true, TLSConfig: secure, Username: user, Password: password,
	})
	if err != nil {
		t.Fatalf("rueidis: %v", err)
	}
	defer other.Close()
	if err := other.Do(t.Context(), other.B().Set().Key("app:rueidis").Value("v").Build()).Error(); err != nil {
		t.Errorf("rueidis: %v", err)
	}
	host, port, err := net.SplitHostPort(n.Resp)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("redis-cli", "-h", host, "-p", port, "--tls", "--cacert", file("server.pem"), "--cert", file("client.pem"),
		"--key", file("client.key"), "--user", user, "--pass", password, "--no-auth-warning", "set", "app:redis-cli", "v").CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "OK" {
		t.Errorf("redis-cli: %s, %v", out, err)
	}
	const python = "/usr/bin/python3" // Debian's Python, which finds the package python3-redis
	harness.Need(t, python, "-c", "import redis")
	out, err = exec.Command(python, "-c", `import redis, sys
host, port, ca, cert, key, user, password = sys.argv[1:]
r = redis.Redis(host=host, port=int(port), ssl=True, ssl_ca_certs=ca, ssl_certfile=cert, ssl_keyfile=key, username=user, password=password)
print(r.set("app:redis-py", "v"))`, host, port, file("server.pem"), file("client.pem"), file("client.key"), user, password).CombinedOutput()
	if err != nil || strings.TrimSpace(string(out)) != "True" {
		t.Errorf("redis-py: %s, %v", out, err)
	}
}

// TestSecretIsRotatedUnderLoad: the nodes get a new secret, and no call of the SDK fails. The
// change waits for a member that is down. Only members get the new secret. A new node that has the
// old secret is told what to do.
func TestSecretIsRotatedUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	file := filepath.Join(c.Dir, "secret")
	old := transport.NewSecret().Text()
	if err := os.WriteFile(file, []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--secret-file", file)
	}
	c.StartAll()
	c.WaitReady()
	load := harness.StartWriters(t, c, 2)
	load.WaitForProgress(t, 50)

	away := c.Follower()
	away.Stop()
	others := c.Others(away)
	rotate := func(wait string) harness.Result {
		t.Helper()
		return harness.RunCLI(t, 2*time.Minute, "cluster", "rotate-secret", "--wait", wait, "--addr", others[0].Resp+","+others[1].Resp)
	}
	if o := rotate("1s"); o.Code != 1 || !strings.Contains(o.Stdout, "still accepted") {
		t.Errorf("with %s down: %v", away.ID, o)
	}
	away.Start()
	if o := rotate("1m"); o.Code != 0 {
		t.Fatalf("with all nodes up: %v", o)
	}
	load.WaitForProgress(t, 50)

	secretOf := func(n *harness.Node) string {
		t.Helper()
		return strings.TrimSpace(harness.MustCLI(t, time.Minute, "secret", "--data", n.Data).Stdout)
	}
	next := secretOf(away)
	for _, n := range others {
		if got := secretOf(n); got != next || got == old {
			t.Errorf("%s and %s have different secrets, or the old one", n.ID, away.ID)
		}
	}
	away.Stop()
	away.Start() // its configuration still has the old secret
	away.WaitReady()

	late := harness.NewNode(t, c.Dir, "n4", "--join", c.Nodes[0].Gossip, "--secret-file", file)
	defer c.CheckLog(late)
	late.Start()
	late.AwaitLog("raftcask secret --data")
	late.Kill()

	harness.MustCLI(t, time.Minute, "cluster", "remove", away.ID, "--addr", others[0].Resp)
	if o := rotate("1m"); o.Code != 0 {
		t.Fatalf("the second time: %v", o)
	}
	if got := secretOf(away); got != next || secretOf(others[0]) == next {
		t.Error("a node that was removed has learnt the new secret, or there is none")
	}
	load.WaitForProgress(t, 50)
	for _, n := range others {
		n.AwaitLog("closed connections that were opened with a secret")
	}
	load.WaitForProgress(t, 50)
	load.StopAndCheckAll(t, others...)
}

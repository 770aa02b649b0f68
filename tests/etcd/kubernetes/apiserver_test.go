package kubernetes

import (
	"bufio"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestAPIServerOutlivesTheLeader runs kube-apiserver with TLS, as the user that its certificate
// names, and kills the leader between its writes.
func TestAPIServerOutlivesTheLeader(t *testing.T) {
	c, api := startWithAPIServer(t)

	const maps, count = "/api/v1/namespaces/default/configmaps", 60
	events, err := api.send(http.MethodGet, maps+"?watch=1&labelSelector=test", "")
	check(t, err)
	defer func() { _ = events.Body.Close() }()
	for i := range count {
		if i == count/3 {
			leaderOf(t, c, api.client).Kill()
		}
		body := fmt.Sprintf(`{"metadata":{"name":"map-%02d","labels":{"test":"yes"}},"data":{"n":"%d"}}`, i, i)
		api.expect(http.MethodPost, maps, body, http.StatusCreated, http.StatusConflict) // a write that was sent to the dead node may have counted
	}
	lines := bufio.NewScanner(events.Body)
	for i := range count {
		if !lines.Scan() || !strings.Contains(lines.Text(), fmt.Sprintf(`"name":"map-%02d"`, i)) {
			t.Fatalf("event %d: %s, %v", i, lines.Text(), lines.Err())
		}
	}
	listed, next := 0, regexp.MustCompile(`"continue":"([^"]+)"`)
	for more := []string{"", ""}; more != nil; {
		page := api.expect(http.MethodGet, maps+"?labelSelector=test&limit=7&continue="+more[1], "", http.StatusOK)
		listed, more = listed+strings.Count(page, `"name":"map-`), next.FindStringSubmatch(page)
	}
	if listed != count {
		t.Errorf("the pages have %d objects, want %d", listed, count)
	}
	api.expect(http.MethodDelete, maps+"?labelSelector=test", "", http.StatusOK)
	api.expect(http.MethodGet, maps+"/map-00", "", http.StatusNotFound)
}

// startWithAPIServer starts three nodes with TLS, and an API server on them.
func startWithAPIServer(t *testing.T) (*harness.Cluster, *apiServer) {
	authority := certtest.Authority(t)
	own := authority.Issue(t, "localhost", -time.Hour, certtest.Year)
	c := harness.StartCluster(t, 3)
	if reply := c.Leader().Ask("ACL", "SETUSER", "apiserver", "on", "+etcd", "~*"); fmt.Sprint(reply) != "OK" {
		t.Fatal(reply)
	}
	if reply := c.Leader().Ask("ACL", "SETUSER", "default", "-etcd"); fmt.Sprint(reply) != "OK" {
		t.Fatal(reply)
	}
	var urls []string
	for _, n := range c.Nodes {
		n.Stop()
		addr := harness.FreeAddr(t)
		urls = append(urls, strings.Replace(addr, "127.0.0.1", "https://localhost", 1))
		n.Flags = append(n.Flags, "--etcd-addr", addr, "--tls-cert", own.Cert, "--tls-key", own.Key, "--tls-client-ca", authority.Cert)
	}
	c.StartAll()
	return c, startAPIServer(t, authority, own, urls)
}

// leaderOf reads the metrics, because the harness has no TLS.
func leaderOf(t *testing.T, c *harness.Cluster, client *http.Client) (leader *harness.Node) {
	harness.Eventually(t, testTimeout, "a node leads", func() error {
		for _, n := range c.Nodes {
			if response, err := client.Get("https://" + n.HTTP + "/metrics"); err == nil {
				text, _ := io.ReadAll(response.Body)
				if _ = response.Body.Close(); regexp.MustCompile(`(?m)^raftcask_is_leader\{.*\} 1$`).Match(text) {
					leader = n
					return nil
				}
			}
		}
		return os.ErrNotExist
	})
	return leader
}

type apiServer struct {
	t          *testing.T
	addr       string
	client     *http.Client
	kubeconfig string // the path of a file for its clients
}

const kubeconfig = `
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: admin}}]
clusters: [{name: test, cluster: {server: "https://127.0.0.1:%s", tls-server-name: localhost, certificate-authority: %q}}]
users: [{name: admin, user: {token: token}}]
`

func startAPIServer(t *testing.T, authority, own certtest.Pair, etcd []string) *apiServer {
	dir := t.TempDir()
	tokens, user := filepath.Join(dir, "tokens"), authority.Issue(t, "apiserver", -time.Hour, certtest.Year)
	check(t, os.WriteFile(tokens, []byte("token,admin,1,system:masters\n"), 0o600))
	api, signing := &apiServer{t: t, addr: harness.FreeAddr(t)}, signingKey(t)
	_, port, _ := net.SplitHostPort(api.addr)
	start(t, "kube-apiserver", "--bind-address", "127.0.0.1", "--advertise-address", "127.0.0.1", "--secure-port", port, "--endpoint-reconciler-type", "none",
		"--tls-cert-file", own.Cert, "--tls-private-key-file", own.Key, "--token-auth-file", tokens, "--service-cluster-ip-range", "10.0.0.0/24",
		"--service-account-issuer", "https://localhost", "--service-account-key-file", signing, "--service-account-signing-key-file", signing,
		"--etcd-servers", strings.Join(etcd, ","), "--etcd-cafile", authority.Cert, "--etcd-certfile", user.Cert, "--etcd-keyfile", user.Key,
		"--etcd-compaction-interval", "10s")
	api.kubeconfig = filepath.Join(dir, "kubeconfig")
	check(t, os.WriteFile(api.kubeconfig, fmt.Appendf(nil, kubeconfig, port, authority.Cert), 0o600))
	roots := x509.NewCertPool()
	roots.AddCert(authority.Parsed)
	cert, err := tls.LoadX509KeyPair(user.Cert, user.Key)
	check(t, err)
	api.client = &http.Client{Timeout: testTimeout, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "localhost", Certificates: []tls.Certificate{cert}}}}
	api.expect(http.MethodGet, "/readyz", "", http.StatusOK)
	api.expect(http.MethodGet, "/api/v1/namespaces/default", "", http.StatusOK)
	return api
}

// signingKey returns the file of a key for service accounts, which cannot be one of Ed25519.
func signingKey(t *testing.T) string {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(t, err)
	der, err := x509.MarshalECPrivateKey(key)
	check(t, err)
	file := filepath.Join(t.TempDir(), "signing.key")
	check(t, os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600))
	return file
}

func (a *apiServer) send(method, path, body string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(a.t.Context(), method, "https://"+a.addr+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Authorization", "Bearer token")
	request.Header.Set("Content-Type", "application/json")
	return a.client.Do(request)
}

// expect repeats a request until it gets one of some statuses, and returns the body.
func (a *apiServer) expect(method, path, body string, statuses ...int) (answer string) {
	a.t.Helper()
	harness.Eventually(a.t, testTimeout, method+" "+path, func() error {
		response, err := a.send(method, path, body)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		text, err := io.ReadAll(response.Body)
		answer = string(text)
		for _, status := range statuses {
			if response.StatusCode == status {
				return err
			}
		}
		time.Sleep(200 * time.Millisecond) // a server that is starting needs the processor
		return fmt.Errorf("%s: %s", response.Status, text)
	})
	return answer
}

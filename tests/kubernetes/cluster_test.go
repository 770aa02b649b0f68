package kubernetes

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/transport"
)

const (
	password = "open-sesame"
	service  = "raftcask.raftcask.svc.cluster.local"
)

// newSecret returns the Secret that docs/kubernetes.md makes of two files.
func newSecret() map[string][]byte {
	return map[string][]byte{"secret": []byte(transport.NewSecret().Text() + "\n"), "password": []byte(password + "\n")}
}

// newCertificate returns a Secret for the names that docs/kubernetes.md lists, and the settings of
// a client that trusts it.
func newCertificate(t *testing.T) (map[string][]byte, *tls.Config) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	template := &x509.Certificate{
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		DNSNames: []string{service, "*.raftcask-nodes.raftcask.svc.cluster.local"},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	cert, roots := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), x509.NewCertPool()
	roots.AppendCertsFromPEM(cert)
	secret := map[string][]byte{"ca.crt": cert, "tls.crt": cert, "tls.key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private})}
	return secret, &tls.Config{RootCAs: roots}
}

// connect returns a client with the SDK's defaults that knows only the Service.
func connect(k *kubelet, secure *tls.Config) *client.Client {
	sdk, err := client.New(client.Options{Addrs: []string{service + ":7379"}, Password: password, TLS: secure, Dialer: k.dial(k.release.services)})
	must(k.t, err)
	k.t.Cleanup(func() { sdk.Close() })
	return sdk
}

func TestPlainManifestsStartACluster(t *testing.T) {
	k := newKubelet(t, map[string]map[string][]byte{"raftcask": newSecret()})
	k.release = manifest(t, "raftcask.yaml")
	job := k.run("init", k.release.job.Spec.Template.Spec, nil) // Kubernetes may start it before the nodes
	k.apply(k.release)
	wantText(t, k.finish(job), "created cluster")
	k.awaitReady(0, 1, 2)
	must(t, connect(k, nil).Set(t.Context(), "greeting", []byte("hello")))
	wantText(t, k.mustExec(2, "get", "greeting"), "hello")
	wantText(t, k.mustExec(1, "health"), "ready")

	p := k.pods["raftcask-0"]
	res, err := http.Get(fmt.Sprintf("http://default:%s@%s:%d/metrics", password, p.ip, p.port("http")))
	must(t, err)
	defer res.Body.Close()
	metrics, err := io.ReadAll(res.Body)
	must(t, err)
	limit := p.spec.Containers[0].Resources.Limits.Memory().AsApproximateFloat64()
	wantText(t, string(metrics), fmt.Sprintf("\ngo_gc_gomemlimit_bytes %g\n", limit*3/4))
}

// The steps are those of docs/hardening.md.
func TestRunningClusterGetsTLSAndFailsNoWrite(t *testing.T) {
	certificate, secure := newCertificate(t)
	k := newKubelet(t, map[string]map[string][]byte{"raftcask": newSecret(), "raftcask-tls": certificate})
	k.apply(install(t, "raftcask", "{}"))
	runInit := func(want string) { wantText(t, k.job("init", k.release.job.Spec.Template.Spec), want) }
	runInit("created cluster")
	k.awaitReady(0, 1, 2)
	upgrade := func(w *writers, values string) {
		w.during(func() {
			k.apply(install(t, "raftcask", values))
			runInit("exists; nothing was changed") // a hook's job meets the old pods
			for _, i := range []int{2, 1, 0} {
				k.delete(i)
				k.start(i)
				k.awaitReady(i)
			}
		})
		w.check()
	}
	upgrade(&writers{t: t, sdk: connect(k, nil), acknowledged: map[string]string{}}, "tls: {secretName: raftcask-tls, optional: true}")
	eventually(t, func() error {
		if said, _ := k.exec(0, "doctor"); !strings.Contains(strings.Join(strings.Fields(said), " "), "(Redis port, connected)") {
			return fmt.Errorf("doctor does not name the client: %s", said)
		}
		return nil
	})
	upgrade(&writers{t: t, sdk: connect(k, secure), acknowledged: map[string]string{}}, "tls: {secretName: raftcask-tls, optional: false}")
}

// TestLifeOfACluster takes the steps that docs/kubernetes.md has for manifests without hooks, with
// TLS. Each step must keep every write that was acknowledged before it.
func TestLifeOfACluster(t *testing.T) {
	certificate, secure := newCertificate(t)
	k := newKubelet(t, map[string]map[string][]byte{"raftcask": newSecret(), "raftcask-tls": certificate})
	release := func(replicas int) *objects {
		return install(t, "raftcask", fmt.Sprintf("{replicas: %d, tls: {secretName: raftcask-tls}, backup: {claimName: raftcask-backup}}", replicas))
	}
	runInit := func(want string) { wantText(t, k.job("init", k.release.job.Spec.Template.Spec), want) }
	k.apply(release(3))
	w := &writers{t: t, sdk: connect(k, secure), acknowledged: map[string]string{}}
	step := func(name string, do func()) {
		begin := time.Now()
		do()
		w.check()
		t.Logf("%s: %v; %d acknowledged writes are there", name, time.Since(begin).Round(time.Second), len(w.acknowledged))
	}

	step("first start", func() {
		for _, p := range k.pods {
			if eventually(t, p.live); p.ready() == nil {
				t.Fatalf("%s is ready without a cluster", p.name)
			}
		}
		runInit("created cluster")
		k.awaitReady(0, 1, 2)
		w.during(func() {})
	})
	step("rolling restart", func() {
		w.during(func() {
			for _, i := range []int{2, 1, 0} {
				k.delete(i)
				k.start(i)
				k.awaitReady(i)
			}
		})
	})
	step("all down, and up with new addresses", func() {
		for i := range 3 {
			k.kill(i)
		}
		k.apply(k.release)
		k.awaitReady(0, 1, 2)
	})
	step("from 3 to 5", func() {
		w.during(func() {
			k.apply(release(5))
			runInit("exists; nothing was changed")
			k.awaitVoters(5)
		})
	})
	step("from 5 to 3", func() {
		w.during(func() {
			k.mustExec(0, "cluster", "remove", "raftcask-4")
			k.mustExec(0, "cluster", "remove", "raftcask-3")
			must(t, k.pods["raftcask-3"].live())
			k.apply(release(3))
			k.deleteClaim(4)
			k.deleteClaim(3)
			k.awaitVoters(3)
		})
	})
	step("volumes marked as restored", func() {
		for i := range 3 {
			k.kill(i)
			mark := manifest(t, "mark-restored.yaml").job.Spec.Template.Spec
			mark.Volumes[0].PersistentVolumeClaim.ClaimName = "data-" + k.podName(i)
			wantText(t, k.job("mark", mark), "as restored")
		}
		k.start(0)
		k.start(1)
		eventually(t, func() error {
			if log := k.docker("logs", k.pods["raftcask-0"].container); !strings.Contains(log, "raftcask-2, which may have newer data") {
				return fmt.Errorf("the node does not wait for the third one: %s", log)
			}
			return nil
		})
		k.start(2)
		k.awaitVoters(3)
	})
	step("a lost volume", func() {
		k.kill(0)
		k.deleteClaim(0)
		k.start(0)
		eventually(t, k.pods["raftcask-0"].live)
		runInit("exists; nothing was changed")
		if k.pods["raftcask-0"].ready() == nil {
			t.Fatal("the empty node is ready before its predecessor was removed")
		}
		k.mustExec(1, "cluster", "remove", "raftcask-0")
		k.awaitVoters(3)
		k.kill(2) // from now on, the new node is needed for a majority
		eventually(t, func() error { return w.sdk.Set(t.Context(), "last", []byte("write")) })
	})
	step("backup while a node is down", func() {
		backup := k.release.backup.Spec.JobTemplate.Spec.Template.Spec
		k.job("backup", backup)
		w.during(func() {})
		k.job("backup", backup)
	})
	step("all volumes lost, and restored", func() {
		k.kill(0)
		k.kill(1)
		for i := range 3 {
			k.deleteClaim(i)
		}
		k.job("restore", manifest(t, "restore.yaml").job.Spec.Template.Spec)
		k.apply(k.release)
		runInit("exists; nothing was changed")
		k.awaitVoters(3)
		w.sdk = connect(k, secure) // the cluster has a new id
	})
}

func manifest(t *testing.T, name string) *objects {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(manifestsDir, name))
	must(t, err)
	return decode(t, string(text))
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if !strings.Contains(got, want) {
		t.Fatalf("%q is not in: %s", want, got)
	}
}

func (k *kubelet) mustExec(i int, args ...string) string {
	k.t.Helper()
	out, err := k.exec(i, args...)
	must(k.t, err)
	return out
}

// awaitVoters waits until the first n pods are ready, and are the voters.
func (k *kubelet) awaitVoters(n int) {
	k.t.Helper()
	var want []string
	for i := range n {
		want = append(want, k.podName(i))
	}
	eventually(k.t, func() error {
		out, err := k.exec(1, "cluster", "members", "--output", "json")
		if err != nil {
			return err
		}
		var answer struct{ Members []struct{ ID, Vote string } }
		must(k.t, json.NewDecoder(strings.NewReader(out)).Decode(&answer))
		var voters []string
		for _, m := range answer.Members {
			if m.Vote == "voter" {
				voters = append(voters, m.ID)
			}
		}
		if slices.Sort(voters); !slices.Equal(voters, want) {
			return fmt.Errorf("the voters are %v", voters)
		}
		return nil
	})
	for i := range n {
		k.awaitReady(i)
	}
}

// writers write new keys through the SDK, and remember them.
type writers struct {
	t   *testing.T
	sdk *client.Client

	next         atomic.Int64
	mu           sync.Mutex
	acknowledged map[string]string
}

// during runs do while four clients write and read. No call may fail.
func (w *writers) during(do func()) {
	ctx, stop := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for range 4 {
		clients.Go(func() {
			pace := time.NewTicker(10 * time.Millisecond)
			defer pace.Stop()
			for w.writeAndRead() && ctx.Err() == nil {
				<-pace.C
			}
		})
	}
	do()
}

func (w *writers) writeAndRead() (ok bool) {
	key, value := fmt.Sprint("key-", w.next.Add(1)), rand.Text()
	if err := w.sdk.Set(context.Background(), key, []byte(value)); err != nil {
		w.t.Errorf("set %s: %v", key, err)
		return false
	}
	w.mu.Lock()
	w.acknowledged[key] = value
	w.mu.Unlock()
	if got, err := w.sdk.Get(context.Background(), key); err != nil || string(got) != value {
		w.t.Errorf("get %s: %q, %v", key, got, err)
		return false
	}
	return true
}

// check reads all acknowledged writes.
func (w *writers) check() {
	w.t.Helper()
	command := []any{"MGET"}
	for key := range w.acknowledged {
		command = append(command, key)
	}
	values, err := w.sdk.Do(w.t.Context(), command...)
	must(w.t, err)
	for i, key := range command[1:] {
		if got, want := values.([]any)[i], w.acknowledged[key.(string)]; got != want {
			w.t.Fatalf("%s is %v, want %s", key, got, want)
		}
	}
}

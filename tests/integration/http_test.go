package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func askHTTP(n *harness.Node, method, path, body string) (answer string, err error) {
	request, err := http.NewRequest(method, "http://"+n.HTTP+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%d %s", response.StatusCode, text)
	}
	return string(text), err
}

func startWithAPI(t *testing.T, nodes int, flags ...string) *harness.Cluster {
	c := harness.StartCluster(t, nodes, flags...)
	harness.Eventually(t, harness.ReadyTimeout, "the feature level", func() error {
		_, err := askHTTP(c.Nodes[0], http.MethodGet, "/v1/kv/?keys", "")
		return err
	})
	return c
}

func TestPagesOnHTTPAndConsul(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1)
	wantInOrder(t, harness.RunPage(t, "http.md", c.Nodes...),
		"true", "10.0.0.5:5432", "10.0.0.7:80", `["svc/db","svc/web"]`, "false", `{"kind":"set","key":"svc/web","value":"10.0.0.8:80"`)
	wantInOrder(t, harness.RunPage(t, "from-consul.md", c.Nodes...),
		"imported 1 key", "exported 1 key", "[\n\t{\n\t\t\"key\": \"app/mode\",\n\t\t\"flags\": 7,\n\t\t\"value\": \"ZmFzdA==\"\n\t}\n]\n")
}

// TestExportIsTheInverseOfImport also tries keys that no file or no JSON can hold, and a file whose
// last key is wrong.
func TestExportIsTheInverseOfImport(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1)
	n := c.Nodes[0]
	for _, key := range []string{"odd/../../escaped", "odd//abs", "odd/a", "odd/a/b", "odd/dir/", "odd/\xff", "odd/" + strings.Repeat("x", 300)} {
		n.Ask("SET", key, "v")
	}
	n.Ask("RPUSH", "odd/list", "v")
	o := harness.RunShell(t, harness.TempDir(t), `export RAFTCASK_ADDR=`+n.Resp+`
		mkdir -p in/sub; printf 'x\0y\r\n' > 'in/sub/a b'; : > in/empty
		for i in $(seq 1100); do echo $i > in/$i; done
		raftcask import in --prefix t/
		raftcask export out --prefix t/
		diff -r in out
		raftcask export out --prefix t/ 2>&1 || echo "exit $?"
		raftcask export - --prefix t/ | raftcask import - --prefix copy/
		raftcask verify in --prefix copy/t/ --exact
		raftcask export deep/odd --prefix odd/ 2>&1 || echo "exit $?"
		find deep -type f | wc -l
		raftcask export odd.json --prefix odd/ 2>&1 || echo "exit $?"
		{ echo '[{"key":"first","flags":0,"value":""},'; printf '{"key":"big","flags":0,"value":"'; head -c 17000000 /dev/zero | base64 -w0; echo '"}]'; } > big.json
		raftcask import big.json 2>&1 || echo "exit $?"`)
	if o.Code != 0 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "exported 1102 keys", "is not empty", "exit 1", "imported 1102 keys",
		"not exported: odd/../../escaped", "not exported: odd/a/b", "it holds a list", "exported 2 keys", "6 problems", "exit 1\n2\n",
		"exported 6 keys", "2 problems", "exit 1", `line 2, column 1: the value of "big" has 17000000 bytes`, "exit 1")
	if found := n.Ask("EXISTS", "first"); found != int64(0) {
		t.Errorf("a key of the refused file exists: %v", found)
	}
}

// TestHTTPWritesAreAppliedOnceWhenTheLeaderDies: each write creates a key of its own, so it would
// answer false if it were applied twice.
func TestHTTPWritesAreAppliedOnceWhenTheLeaderDies(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 3)
	leader := c.Leader()
	survivors := c.Others(leader)
	var created atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	for w := range 16 {
		writers.Go(func() {
			for i := 0; !stop.Load(); i++ {
				answer, err := askHTTP(survivors[w%2], http.MethodPut, fmt.Sprintf("/v1/kv/k/%d/%d?cas=0", w, i), "v")
				if answer != "true" {
					t.Errorf("%s, %v", answer, err)
					return
				}
				created.Add(1)
			}
		})
	}
	defer writers.Wait()
	defer stop.Store(true)
	more := func() {
		goal := created.Load() + 300
		harness.Eventually(t, harness.ReadyTimeout, "more writes", func() error {
			if n := created.Load(); n < goal {
				return fmt.Errorf("%d of %d", n, goal)
			}
			return nil
		})
	}
	more()
	leader.Kill()
	more()
	stop.Store(true)
	writers.Wait()
	if keys, err := askHTTP(survivors[0], http.MethodGet, "/v1/kv/k/?keys", ""); err != nil || int64(strings.Count(keys, "k/")) != created.Load() {
		t.Errorf("%d keys after %d writes: %v", strings.Count(keys, "k/"), created.Load(), err)
	}
}

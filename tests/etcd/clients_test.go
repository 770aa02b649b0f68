package etcd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestMutexAndElectionHaveOneHolder fails if two requests share a revision.
func TestMutexAndElectionHaveOneHolder(t *testing.T) {
	t.Parallel()
	ctx, c := testContext(t), start(t, 3)
	var inMutex, inOffice atomic.Int64
	var all sync.WaitGroup
	for i := range 8 {
		client := connect(t, c.Nodes[i%3])
		session := must(concurrency.NewSession(client))(t)
		mutex, election := concurrency.NewMutex(session, "/mutex"), concurrency.NewElection(session, "/election")
		campaign := func(ctx context.Context) error { return election.Campaign(ctx, "me") }
		all.Go(func() { contend(ctx, t, client, "mutex", &inMutex, mutex.Lock, mutex.Unlock) })
		all.Go(func() { contend(ctx, t, client, "election", &inOffice, campaign, election.Resign) })
	}
	all.Wait()
	for _, key := range []string{"mutex", "election"} {
		if got := must(connect(t, c.Nodes...).Get(ctx, key))(t).Kvs; len(got) != 1 || string(got[0].Value) != strconv.Itoa(8*rounds) {
			t.Errorf("the counter under the %s is %v, want %d", key, got, 8*rounds)
		}
	}
}

const rounds = 12

func contend(ctx context.Context, t *testing.T, c *clientv3.Client, key string, holders *atomic.Int64, take, give func(context.Context) error) {
	for range rounds {
		err := take(ctx)
		if holders.Add(1) != 1 {
			t.Errorf("the %s has two holders", key)
		}
		if err == nil {
			err = increment(ctx, c, key)
		}
		if holders.Add(-1); err == nil {
			err = give(ctx)
		}
		if err != nil {
			t.Error(err)
			return
		}
	}
}

func increment(ctx context.Context, c *clientv3.Client, key string) error {
	got, err := c.Get(ctx, key)
	if err != nil {
		return err
	}
	n := 0
	if len(got.Kvs) > 0 {
		n, _ = strconv.Atoi(string(got.Kvs[0].Value))
	}
	_, err = c.Put(ctx, key, strconv.Itoa(n+1))
	return err
}

func TestEtcdctlAndCurl(t *testing.T) {
	t.Parallel()
	harness.Need(t, "etcdctl", "version")
	c := start(t, 3)
	addrs := endpoints(c.Nodes...)
	post := "curl -s http://" + addrs[1] + "/v3/"
	for _, step := range []struct{ command, want string }{
		{"etcdctl put /a 1", "OK"},
		{"etcdctl put /a 2 --prev-kv", "/a\n1"},
		{"etcdctl get /a --rev 2", "/a\n1"},
		{`printf 'value("/a") = "2"\n\nput /b 3\n\n\n' | etcdctl txn`, "SUCCESS"},
		{"etcdctl get / --prefix --keys-only --order DESCEND", "/b\n\n/a"},
		{"etcdctl lock /lock echo locked", "locked"},
		{"etcdctl compaction --physical 4", "compacted revision 4"},
		{"etcdctl get /a --rev 2", "required revision has been compacted"},
		{"etcdctl lease grant 100", "granted with TTL(100s)"},
		{"etcdctl member list", "http://" + addrs[2]},
		{"etcdctl endpoint status --cluster", "true, false"}, // one leads
		{"etcdctl endpoint health --cluster", addrs[1] + " is healthy"},
		{"etcdctl defrag && etcdctl alarm list && etcdctl alarm disarm && echo done", "done"},
		{"etcdctl member remove 1", "raftcask cluster remove"},
		{"etcdctl snapshot save " + t.TempDir() + "/snapshot", "Snapshot saved"},
		{"etcdctl endpoint hashkv --cluster | cut -d, -f2 | uniq -c", " 3 "},
		{post + `lock/lock -d '{"name":"YWI="}'`, `"key":"YWIv`}, // "ab/" is a whole group of base64
		{post + `election/leader -d '{"name":"Yg=="}'`, "election: no leader"},
		{post + `kv/range -d '{"key":"Lw==","range_end":"MA==","limit":1}'`, `"kvs":[{"key":"L2E=","create_revision":"2","mod_revision":"3","version":"2","value":"Mg=="}],"more":true,"count":"2"}`},
		{post + `kv/range -d '{"key":"L2I="}' -H 'Authorization: Basic cHJveHk='`, `"count":"1"`},
		{"curl -s 'http://" + addrs[0] + "/readyz?verbose' http://" + addrs[0] + "/livez/serializable_read", "[+]linearizable_read ok\nok\nok"},
		{post + `kv/range -d '{"key":"L2I="}'`, `"kvs":[{"key":"L2I=","create_revision":"4","mod_revision":"4","version":"1","value":"Mw=="}],"count":"1"`},
		{post + `kv/range -d '{"key":'`, `"code":3`},
		{post + `kv/put -d '{"key":"L2I="}' -H 'Origin: http://127.0.0.1:1'`, "web pages may not"},
		{post + `lease/keepalive -d '{"ID":"7"}'`, `{"result":{"header":`},
		{"curl -s http://" + addrs[0] + "/version http://" + addrs[0] + "/health", `"etcdcluster":"3.7.0","storage":"3.7.0"}{"health":"true"`},
		{"etcdctl user add root:pw && etcdctl user grant-role root root && etcdctl auth enable", "Authentication Enabled"},
		{"etcdctl get /a", "user name is empty"},
		{post + `kv/range -d '{"key":"L2I="}' -H 'Grpc-Metadata-Token: cm9vdA.cHc'`, `"count":"1"`},
		{"etcdctl --user root:pw auth disable && etcdctl user list", "Disabled\nroot"},
	} {
		cmd := exec.CommandContext(testContext(t), "sh", "-c", strings.ReplaceAll(step.command, "etcdctl", "etcdctl --dial-timeout 1m --command-timeout 1m --endpoints "+addrs[0]))
		cmd.Env = append(os.Environ(), "ETCDCTL_API=3", "no_proxy=*")
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), step.want) {
			t.Errorf("%s:\n%s\nwant %q", step.command, out, step.want)
		}
	}
}

// TestPatroni uses the JSON gateway, with a user, through Patroni's layer for etcd.
func TestPatroni(t *testing.T) {
	t.Parallel()
	harness.Need(t, "/usr/bin/python3", "-c", "import patroni.dcs.etcd3")
	n := start(t, 1).Nodes[0]
	admin := harness.DialRedis(t, n.Resp)
	for _, user := range []string{"patroni on >secret +etcd ~/service/*", "default >other"} {
		if reply := admin.Do(strings.Fields("ACL SETUSER " + user)...); fmt.Sprint(reply) != "OK" {
			t.Fatal(reply)
		}
	}
	cmd := exec.CommandContext(testContext(t), "/usr/bin/python3", "testdata/patroni_etcd3.py", endpoints(n)[0])
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "all is well") {
		t.Fatalf("%v\n%s", err, out)
	}
}

package etcd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestAlertsForEtcdWork gives a real Prometheus rules on the metrics that etcd's standard alerts
// use.
func TestAlertsForEtcdWork(t *testing.T) {
	t.Parallel()
	harness.Need(t, "prometheus", "--version")
	cluster, addr, rules := start(t, 3), harness.FreeAddr(t), must(filepath.Abs("testdata/alerts.yaml"))(t)
	must(connect(t, cluster.Nodes...).Put(testContext(t), "key", "value"))(t)
	config, targets := filepath.Join(cluster.Dir, "prometheus.yml"), must(json.Marshal(endpoints(cluster.Nodes...)))(t)
	text := fmt.Appendf(nil, "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [%q]\nscrape_configs: [{job_name: etcd, static_configs: [{targets: %s}]}]\n", rules, targets)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		t.Fatal(err)
	}
	process := must(harness.StartProcess(exec.Command("prometheus", "--config.file", config, "--web.listen-address", addr, "--storage.tsdb.path", t.TempDir())))(t)
	t.Cleanup(func() { _ = process.Kill() })
	await := func(query string) {
		t.Helper()
		harness.Eventually(t, testTimeout, query, func() error {
			response, err := http.Get("http://" + addr + "/api/v1/query?query=" + url.QueryEscape(query))
			if err != nil {
				return err
			}
			defer response.Body.Close()
			var answer struct{ Data struct{ Result []any } }
			if err := json.NewDecoder(response.Body).Decode(&answer); err != nil || len(answer.Data.Result) > 0 {
				return err
			}
			return os.ErrNotExist
		})
	}
	names := regexp.MustCompile(`\b(etcd|grpc_server)_\w+`).FindAllString(string(must(os.ReadFile(rules))(t)), -1)
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		await(name)
	}
	await(`sum(etcd_server_has_leader) == 3 and sum(etcd_server_is_leader) == 1 and absent(ALERTS{alertname=~"NoLeader|MemberDown|Fragmented"})`)
	await(`sum(grpc_server_handled_total{grpc_method="Put", grpc_code="OK"}) == 1 and min(etcd_server_quota_backend_bytes - etcd_mvcc_db_total_size_in_bytes) > 0`)
	await(`sum(etcd_disk_wal_fsync_duration_seconds_count) > 0 and sum(etcd_network_peer_round_trip_time_seconds_count) > 0`)
	await(`count(etcd_network_peer_sent_bytes_total > 0) == 6 and count(etcd_network_peer_received_bytes_total > 0) == 6`)

	cluster.Leader().Kill()
	await(`sum(etcd_server_has_leader) == 2 and count(ALERTS{alertname="MemberDown"}) and on () absent(ALERTS{alertname="NoLeader"})`)
	cluster.Leader().Kill()
	await(`ALERTS{alertname="NoLeader", alertstate="firing"}`)
}

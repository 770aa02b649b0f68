package reference

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/program"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
)

// node is the leader of a cluster in this process. It has a standby, a certificate and an audit
// log, because some metrics exist only then.
type node struct {
	redis      *redis.Client
	web        *http.Client
	metricsURL string
}

func startCluster(t *testing.T) *node {
	for _, assignment := range os.Environ() {
		if name, _, _ := strings.Cut(assignment, "="); strings.HasPrefix(name, "RAFTCASK_") {
			t.Setenv(name, "") // restores the variable after the test
			_ = os.Unsetenv(name)
		}
	}
	authority, roots := certtest.Authority(t), x509.NewCertPool()
	roots.AddCert(authority.Parsed)
	cert, secure := authority.Issue(t, "localhost", -time.Hour, certtest.Year), &tls.Config{RootCAs: roots, ServerName: "localhost"}
	addr := serve(t, "--tls-cert", cert.Cert, "--tls-key", cert.Key, "--audit-log", filepath.Join(t.TempDir(), "audit"))
	serve(t, "--non-voter", "--join", addr["gossip"])
	n := &node{
		redis:      redis.NewClient(&redis.Options{Addr: addr["resp"], TLSConfig: secure, ReadTimeout: time.Minute}),
		web:        &http.Client{Transport: &http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}},
		metricsURL: "https://" + addr["http"] + "/metrics",
	}
	t.Cleanup(func() { _ = n.redis.Close() })
	await(t, func() error {
		return errors.Join(n.redis.Do(t.Context(), "RAFTCASK", "INIT", 1).Err(), n.redis.Set(t.Context(), "key", "value", 0).Err())
	})
	return n
}

// serve runs a node until the test ends, and returns its addresses.
func serve(t *testing.T, flags ...string) (addr map[string]string) {
	await(t, func() error { // another process may take a port before the node does
		addr = map[string]string{}
		args := append([]string{"serve", "--data", t.TempDir(), "--log-level", "error"}, flags...)
		for _, port := range []string{"resp", "http", "peer", "gossip", "etcd"} {
			addr[port] = rig.FreeAddr(t)
			args = append(args, "--"+port+"-addr", addr[port])
		}
		args = append(args, "--join", addr["gossip"])
		var log bytes.Buffer
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			cli.Run(t.Context(), program.Commands(), args, nil, io.Discard, &log)
		}()
		t.Cleanup(func() { <-ended })
		for {
			select {
			case <-ended:
				return fmt.Errorf("the node has ended: %s", &log)
			case <-time.After(10 * time.Millisecond):
				if answers(addr["http"]) {
					return nil
				}
			}
		}
	})
	return addr
}

// answers reports whether an HTTP port gives any answer. One with TLS answers with status 400.
func answers(addr string) bool {
	web := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Get("http://" + addr)
	return err == nil && response.Body.Close() == nil
}

var await = rig.Eventually

// ofOneNode has the settings of CONFIG SET that replace a flag at one node.
var ofOneNode = map[string]string{"maxclients": "max-clients", "maxmemory": "max-memory", "maxmemory-clients": "client-memory"}

// storedOfRedis describes the stored settings that have no flag of their name.
var storedOfRedis = map[string]string{
	"timeout":                 "The same as `idle-timeout`, in seconds.",
	"notify-keyspace-events":  "Which [keyspace events](../collections.md#keyspace-notifications) there are.",
	"tracking-table-max-keys": "How many keys each node tracks for `CLIENT TRACKING`; with 0, only their memory is limited. It starts at %s.",
	"slowlog-log-slower-than": "A command that takes longer, in microseconds, goes into `SLOWLOG`; -1 switches that off. It starts at %s.",
	"slowlog-max-len":         "How many commands each node's `SLOWLOG` keeps. It starts at %s.",
}

// config describes the settings of CONFIG that are of one kind. It learns a setting's kind from the
// reply to a bad value.
func (n *node) config(t *testing.T, kind string) string {
	values, err := n.redis.ConfigGet(t.Context(), "*").Result()
	if err != nil {
		t.Fatal(err)
	}
	rows, names := map[string]string{}, map[string][]string{}
	inert := sources(t)["internal/server/admin/info/settings.go"]
	for _, name := range slices.Sorted(maps.Keys(values)) {
		refusal := fmt.Sprint(n.redis.ConfigSet(t.Context(), name, "? ?").Err())
		_, reason, fixed := strings.Cut(refusal, "is possible: ")
		switch {
		case fixed:
			rows["fixed"] += row(code(name), code(`"`+values[name]+`"`), sentence(reason))
		case strings.Contains(refusal, "immutable"):
			names["immutable"] = append(names["immutable"], name)
		case ofOneNode[name] != "":
			rows["own"] += row(code(name), code("--"+ofOneNode[name]))
		case storedOfRedis[name] != "":
			rows["stored"] += row(code(name), strings.ReplaceAll(storedOfRedis[name], "%s", readable(values[name])))
		case serveFlags().Lookup(name) != nil:
			names["flags"] = append(names["flags"], name)
		case strings.Contains(inert, name):
			names["inert"] = append(names["inert"], name)
		default:
			t.Fatalf("CONFIG SET %s needs a line in ofOneNode or storedOfRedis", name)
		}
	}
	return rows[kind] + codes(names[kind])
}

// metricTopics sorts the metrics by their names. A metric belongs to the first topic that matches.
var metricTopics = []struct{ title, pattern string }{
	{"etcd's API", `^raftcask_etcd_`},
	{"Health", `_(info|ready|insecure|writes_possible|failure_tolerance|feature_level|certificate_.*|last_backup_.*|log_lines_.*|backup_lag_.*|critical_zones|clock_.*)$`},
	{"Job queues", `_jobs_`},
	{"Clients", `client|command|batch_|login|pubsub|tracking|watch|waits_cut_off|held_writes`},
	{"Replication", `leader|election|term|(applied|commit)_index|raft_|snapshot|peer|pending`},
	{"Writes and reads", `operations|entr|propos|overloaded|reads|forward|confirmation|sync`},
	{"Data and disk", ``},
}

// metrics returns the tables of all metrics raftcask_*. It waits until the node reports every
// metric that the source names.
func (n *node) metrics(t *testing.T) (text string) {
	named := slices.Concat(search(t, "", `"raftcask_(\w+)", (?:Help|ConstLabels|"[A-Z0-9])`),
		search(t, "internal/server/metrics/node.go", `(?:describe\(|add\(\w+, )"(\w+)"`))
	var scrape string
	await(t, func() error {
		response, err := n.web.Get(n.metricsURL)
		if err != nil {
			return err
		}
		defer func() { _ = response.Body.Close() }()
		body, err := io.ReadAll(response.Body)
		scrape = string(body)
		for _, name := range named {
			if !strings.Contains(scrape, "# HELP raftcask_"+name+" ") {
				return fmt.Errorf("the node does not report raftcask_%s: startCluster must bring about what it needs", name)
			}
		}
		return err
	})
	rows := make([]string, len(metricTopics))
	for _, m := range regexp.MustCompile(`# HELP (raftcask_\w+) (.*)\n# TYPE \w+ (\w+)\n(.*)`).FindAllStringSubmatch(scrape, -1) {
		name, help, kind, sample := m[1], m[2], m[3], m[4]
		var labels []string
		for _, label := range regexp.MustCompile(`(\w+)="`).FindAllStringSubmatch(sample, -1) {
			if label[1] != "le" {
				labels = append(labels, label[1])
			}
		}
		i := slices.IndexFunc(metricTopics, func(t struct{ title, pattern string }) bool { return regexp.MustCompile(t.pattern).MatchString(name) })
		rows[i] += row(code(name), kind, strings.Join(labels, ", "), prose(help))
	}
	for i, topic := range metricTopics {
		text += "\n## " + topic.title + "\n" + head("Metric", "Type", "Labels", "Meaning") + rows[i]
	}
	return text
}

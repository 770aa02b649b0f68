package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	alertsFile     = "../../deploy/alerts.yaml"
	dashboardFile  = "../../deploy/dashboard.json"
	monitoringPage = "../../docs/monitoring.md"
)

func textOf(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// matchesOf returns the first group of each match.
func matchesOf(pattern, text string) (groups []string) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		groups = append(groups, match[1])
	}
	return groups
}

func TestEachAlertLinksToItsRemedy(t *testing.T) {
	rules := textOf(t, alertsFile)
	alerts, links := matchesOf(`- alert: (\w+)`, rules), matchesOf(`runbook_url: \S+/docs/monitoring\.md#(\w+)`, rules)
	remedies := matchesOf(`(?m)^### (Raftcask\w+)\n\n[^#\n]`, textOf(t, monitoringPage))
	if len(alerts) == 0 || !slices.Equal(alerts, remedies) {
		t.Errorf("the alerts are\n%v\nbut the page has remedies for\n%v", alerts, remedies)
	}
	if !slices.EqualFunc(alerts, links, func(alert, link string) bool { return strings.ToLower(alert) == link }) {
		t.Errorf("the alerts are\n%v\nbut they link to\n%v", alerts, links)
	}
}

// securedCluster is three nodes with TLS and a password.
type securedCluster struct {
	*harness.Cluster
	ca, passwordFile string
}

func newSecuredCluster(t *testing.T) securedCluster {
	t.Helper()
	dir := t.TempDir()
	cert, key, password := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"), filepath.Join(dir, "password")
	makeCertificate(t, cert, key)
	if err := os.WriteFile(password, []byte("of-the-administrator"), 0o600); err != nil {
		t.Fatal(err)
	}
	return securedCluster{harness.NewCluster(t, 3, "--tls-cert", cert, "--tls-key", key, "--password-file", password), cert, password}
}

func (c securedCluster) start() {
	c.T.Helper()
	c.StartAll()
	for _, n := range c.Nodes {
		harness.Eventually(c.T, harness.ReadyTimeout, n.ID+" is ready", func() error {
			if out := harness.RunCLI(c.T, time.Minute, "health", "--http-addr", n.HTTP); out.Code != 0 {
				return errors.New(out.Stderr)
			}
			return nil
		})
	}
}

// at returns a command line that logs in at the first node.
func (c securedCluster) at(args ...string) []string {
	return append(args, "--addr", c.Nodes[0].Resp, "--tls-ca", c.ca, "--password-file", c.passwordFile)
}

// prometheus is the address of a running Prometheus.
type prometheus string

func startPrometheus(t *testing.T, c securedCluster) prometheus {
	t.Helper()
	rules, err := filepath.Abs(alertsFile)
	if err != nil {
		t.Fatal(err)
	}
	config, addr := filepath.Join(c.Dir, "prometheus.yml"), harness.FreeAddr(t)
	text := fmt.Appendf(nil, `
global: {scrape_interval: 1s, evaluation_interval: 1s}
rule_files: [%q]
scrape_configs:
  - job_name: raftcask
    scheme: https
    tls_config: {ca_file: %q}
    static_configs: [{targets: [%q, %q, %q]}]
`, rules, c.ca, c.Nodes[0].HTTP, c.Nodes[1].HTTP, c.Nodes[2].HTTP)
	if err := os.WriteFile(config, text, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("promtool", "check", "config", config).CombinedOutput(); err != nil {
		t.Fatalf("promtool: %v\n%s", err, out)
	}
	harness.StartCommand(t, exec.Command("prometheus", "--config.file", config, "--web.listen-address", addr, "--storage.tsdb.path", filepath.Join(c.Dir, "tsdb")))
	return prometheus(addr)
}

func (p prometheus) get(path string, data any) error {
	client := http.Client{Timeout: time.Minute}
	res, err := client.Get("http://" + string(p) + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }() // it was only read
	answer := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(res.Body).Decode(&answer); err != nil || answer.Error != "" {
		return errors.Join(err, errors.New(answer.Error))
	}
	return nil
}

// hasData returns an error unless the query gives at least one number.
func (p prometheus) hasData(query string) error {
	var data struct{ Result []struct{ Value [2]any } }
	if err := p.get("query?query="+url.QueryEscape(query), &data); err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	for _, series := range data.Result {
		if series.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("%s: no data", query)
}

type alertRule struct{ Name, Query, Health, LastError, State string }

// rules returns the alert rules, if Prometheus has evaluated each without an error.
func (p prometheus) rules() ([]alertRule, error) {
	var data struct{ Groups []struct{ Rules []alertRule } }
	if err := p.get("rules", &data); err != nil || len(data.Groups) != 1 {
		return nil, errors.Join(err, errors.New("the rules are not loaded"))
	}
	for _, r := range data.Groups[0].Rules {
		if r.Health != "ok" {
			return nil, fmt.Errorf("%s: %s %s", r.Name, r.Health, r.LastError)
		}
	}
	return data.Groups[0].Rules, nil
}

// awaitAlerts waits until the conditions of the alerts in on hold, and those in off do not.
func (p prometheus) awaitAlerts(t *testing.T, on, off string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the alerts "+on, func() error {
		rules, err := p.rules()
		for name := range strings.FieldsSeq(on + " " + off) {
			i := slices.IndexFunc(rules, func(r alertRule) bool { return r.Name == "Raftcask"+name })
			if want := slices.Contains(strings.Fields(on), name); i < 0 || want == (rules[i].State == "inactive") {
				err = errors.Join(err, fmt.Errorf("%s should be active: %t", name, want))
			}
		}
		return err
	})
}

// dashboardQueries returns the queries of the panels and the variables, as Grafana would send them.
func dashboardQueries(t *testing.T) (queries []string) {
	t.Helper()
	text := textOf(t, dashboardFile)
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr string }
		}
		Templating struct{ List []struct{ Query string } }
	}
	if err := json.Unmarshal([]byte(text), &dashboard); err != nil {
		t.Fatal(err)
	}
	fill := strings.NewReplacer("$job", "raftcask", "$instance", ".*", "$__rate_interval", "1m")
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" && len(panel.Targets) == 0 {
			t.Errorf("the panel %q has no query", panel.Title)
		}
		for _, target := range panel.Targets {
			queries = append(queries, fill.Replace(target.Expr))
		}
	}
	if all := strings.Count(text, `"expr"`); all == 0 || len(queries) != all {
		t.Fatalf("found %d of %d queries: is a row collapsed?", len(queries), all)
	}
	for _, variable := range dashboard.Templating.List {
		for _, series := range matchesOf(`^label_values\((.*), \w+\)$`, variable.Query) {
			queries = append(queries, fill.Replace(series))
		}
	}
	return queries
}

func TestDashboardAndAlertsWorkWithPrometheus(t *testing.T) {
	if testing.Short() {
		t.Skip("needs prometheus and promtool")
	}
	t.Parallel()
	c := newSecuredCluster(t)
	c.Nodes[0].Flags = append([]string{"--etcd-addr", harness.FreeAddr(t)}, c.Nodes[0].Flags...) // a rule counts its connections
	p := startPrometheus(t, c)
	c.start()

	queries := dashboardQueries(t)
	harness.Eventually(t, time.Minute, "Prometheus has evaluated the rules", func() error {
		rules, err := p.rules()
		// A rule gives no data while all is well. So each series that it selects must have some.
		for _, r := range rules {
			queries = append(queries, matchesOf(`\b((?:raftcask_\w+|up)\b(?:\{[^}]*\})?)`, r.Query)...)
		}
		return err
	})
	harness.Eventually(t, time.Minute, "each query has data", func() (err error) {
		harness.RunCLI(t, time.Minute, c.at("set", "a", "1")...) // latencies need traffic
		harness.RunCLI(t, time.Minute, c.at("get", "a")...)
		for _, query := range queries {
			err = errors.Join(err, p.hasData(query))
		}
		return err
	})
	p.awaitAlerts(t, "CertificateExpiresSoon BackupTooOld",
		"TakesNoWrites AllNodesDown CanLoseNoNode NodeDown NodeNotReady NodeBehind DiskFull DamagedData DiskFault LastCopy ClockWrong CertificateNotValid LogLinesDropped")

	c.Nodes[2].Kill()
	p.awaitAlerts(t, "NodeDown CanLoseNoNode", "TakesNoWrites AllNodesDown")
	c.Nodes[1].Kill()
	p.awaitAlerts(t, "TakesNoWrites NodeNotReady", "AllNodesDown")
	c.Nodes[0].Kill()
	p.awaitAlerts(t, "AllNodesDown", "")
}

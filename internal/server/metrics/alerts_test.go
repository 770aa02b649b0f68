package metrics

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestAlertRulesNameMetricsThatExist: a rule about a metric that was renamed never fires.
func TestAlertRulesNameMetricsThatExist(t *testing.T) {
	rules, err := os.ReadFile("../../../deploy/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(rules, new(any)); err != nil {
		t.Fatal(err)
	}
	known := ""
	for _, file := range []string{"node.go", "disks.go", "../certificates.go", "../audit.go", "../../api/etcd/metrics.go"} { // a single node does not register all metrics
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		known += strings.ReplaceAll(string(source), `"raftcask_`, `"`)
	}
	named := regexp.MustCompile(`raftcask_\w+`).FindAllString(string(rules), -1)
	for _, name := range named {
		short := strings.TrimSuffix(strings.TrimPrefix(name, "raftcask_"), "_bucket")
		if !strings.Contains(known, `"`+short+`"`) {
			t.Errorf("there is no metric %s", name)
		}
	}
	if len(named) < 10 {
		t.Errorf("only %d metrics in the rules", len(named))
	}
}

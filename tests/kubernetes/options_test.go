package kubernetes

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"
)

func asYAML(t *testing.T, v any) string {
	text, err := yaml.Marshal(v)
	must(t, err)
	return string(text)
}

func TestOptionsAreOffByDefault(t *testing.T) {
	o := install(t, "raftcask", "")
	if o.network.Name != "" || o.monitor.Object != nil || o.rules.Object != nil || o.services[0].Spec.Type != core.ServiceTypeClusterIP {
		t.Errorf("%+v", o)
	}
}

func TestServiceVariablesAndVolumesAreThoseOfTheValues(t *testing.T) {
	o := install(t, "raftcask", `
service: {type: LoadBalancer, annotations: {internal: "true"}}
extraEnv: [{name: GOGC, value: "50"}]
extraVolumes: [{name: audit, emptyDir: {}}]
extraVolumeMounts: [{name: audit, mountPath: /audit}]`)
	if s := o.services[0]; s.Spec.Type != core.ServiceTypeLoadBalancer || s.Annotations["internal"] != "true" || o.services[1].Spec.Type != "" {
		t.Errorf("%v", o.services)
	}
	for _, want := range []string{"name: GOGC", "mountPath: /audit", "emptyDir: {}"} {
		wantText(t, asYAML(t, o.nodes.Spec.Template.Spec), want)
	}
}

func TestPlatformMayChooseTheUser(t *testing.T) {
	for id, want := range map[string]int{"auto": 0, "1000680000": 3} {
		o := installIn(t, running(3, nil), "raftcask", "{backup: {claimName: copies}, restore: {name: first}, userId: "+id+"}")
		pods := []core.PodSpec{o.nodes.Spec.Template.Spec, o.backup.Spec.JobTemplate.Spec.Template.Spec}
		for _, job := range o.hooks {
			pods = append(pods, job.Spec.Template.Spec)
		}
		for _, pod := range pods {
			text := asYAML(t, pod.SecurityContext)
			if strings.Count(text, id) != want || strings.Contains(text, "65532") || !*pod.SecurityContext.RunAsNonRoot {
				t.Errorf("with %s, %s has:\n%s", id, pod.Containers[0].Name, text)
			}
		}
	}
}

func TestNetworkPolicyKeepsClientsFromThePortsOfNodes(t *testing.T) {
	o := install(t, "raftcask", "{etcd: {enabled: true}, networkPolicy: {enabled: true, clients: [{podSelector: {matchLabels: {app: shop}}}]}}")
	for _, port := range o.nodes.Spec.Template.Spec.Containers[0].Ports {
		from := ""
		for _, rule := range o.network.Spec.Ingress {
			for _, open := range rule.Ports {
				if open.Port.StrVal == port.Name && (open.Protocol != nil) == (port.Protocol == core.ProtocolUDP) {
					from += asYAML(t, rule.From)
				}
			}
		}
		forNodes := port.ContainerPort >= 9379
		if strings.Contains(from, "app: shop") == forNodes || strings.Contains(from, "component: node") != forNodes {
			t.Errorf("%s is open to:\n%s", port.Name, from)
		}
	}
}

func TestAlertsWatchOnlyTheJobOfThePodMonitor(t *testing.T) {
	o := install(t, "raftcask", "{tls: {secretName: certificate}, monitoring: {podMonitor: true, rules: true, labels: {release: prometheus}}}")
	for _, want := range []string{"replacement: raftcask/raftcask", "scheme: https", "name: " + o.secret.Name, "release: prometheus"} {
		wantText(t, asYAML(t, o.monitor.Object), want)
	}
	metric := regexp.MustCompile(`\b(raftcask_\w+|up\b)(\{[^}]*\})?`)
	for _, rule := range o.rules.Object["spec"].(map[string]any)["groups"].([]any)[0].(map[string]any)["rules"].([]any) {
		for _, selector := range metric.FindAllString(rule.(map[string]any)["expr"].(string), -1) {
			wantText(t, selector, `{job="raftcask/raftcask"`)
		}
	}
	if testing.Short() {
		return // the rest needs promtool
	}
	file := filepath.Join(t.TempDir(), "rules.yaml")
	must(t, os.WriteFile(file, []byte(asYAML(t, o.rules.Object["spec"])), 0o600))
	if out, err := exec.Command("promtool", "check", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

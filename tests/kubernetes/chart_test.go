package kubernetes

import (
	"cmp"
	"context"
	"flag"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
	"text/template"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	"helm.sh/helm/v4/pkg/engine"
	apps "k8s.io/api/apps/v1"
	batch "k8s.io/api/batch/v1"
	core "k8s.io/api/core/v1"
	networking "k8s.io/api/networking/v1"
	policy "k8s.io/api/policy/v1"
	rbac "k8s.io/api/rbac/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/json"
	"sigs.k8s.io/yaml"
)

var write = flag.Bool("write", false, "write deploy/kubernetes instead of comparing it with the chart")

const (
	chartDir     = "../../deploy/helm/raftcask"
	manifestsDir = "../../deploy/kubernetes"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// render does what "helm template" does, with values in YAML. It returns the manifests by the names
// of their templates.
func render(release, values string) (map[string]string, error) { return renderIn(nil, release, values) }

// namespace has the objects that the chart can look up, as YAML by "KIND/NAME".
type namespace map[string]string

func (n namespace) lookup(_, kind, _, name string) (map[string]any, error) {
	object := map[string]any{}
	if name != "" || n == nil {
		err := yaml.Unmarshal([]byte(cmp.Or(n[kind+"/"+name], "{}")), &object)
		return object, err
	}
	items := []any{}
	for _, key := range slices.Sorted(maps.Keys(n)) { // as the API server lists them
		if name, ok := strings.CutPrefix(key, kind+"/"); ok {
			item, err := n.lookup("", kind, "", name)
			if err != nil {
				return nil, err
			}
			metadata := map[string]any{"name": name}
			given, _ := item["metadata"].(map[string]any)
			maps.Copy(metadata, given)
			item["metadata"] = metadata
			items = append(items, item)
		}
	}
	return map[string]any{"items": items}, nil
}

// renderIn does what "helm upgrade" does if there is a StatefulSet, and otherwise "helm install".
func renderIn(n namespace, release, values string) (map[string]string, error) {
	chart, err := loader.Load(chartDir)
	if err != nil {
		return nil, err
	}
	given, err := loader.LoadValues(strings.NewReader(values))
	if err != nil {
		return nil, err
	}
	if text := n["values"]; text != "" { // --reuse-values replaces the chart's own values
		if chart.Values, err = loader.LoadValues(strings.NewReader(text)); err != nil {
			return nil, err
		}
	}
	exists := n["StatefulSet/"+release] != ""
	all, err := util.ToRenderValues(chart, given, common.ReleaseOptions{Name: release, Namespace: "raftcask", IsInstall: !exists, IsUpgrade: exists}, nil)
	if err != nil {
		return nil, err
	}
	rendered, err := engine.Engine{Strict: n["values"] == "", CustomTemplateFuncs: template.FuncMap{"lookup": n.lookup}}.RenderWithContext(context.Background(), chart, all)
	files := map[string]string{}
	for name, text := range rendered {
		if text = strings.TrimSpace(text); path.Ext(name) == ".yaml" && text != "" {
			files[path.Base(name)] = text + "\n"
		}
	}
	return files, err
}

func joined(files map[string]string) string {
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(files)) {
		texts = append(texts, files[name])
	}
	return strings.Join(texts, "---\n")
}

// objects are the manifests of one release.
type objects struct {
	nodes    apps.StatefulSet
	services []*core.Service
	budget   policy.PodDisruptionBudget
	job      batch.Job
	backup   batch.CronJob
	follower apps.Deployment
	claim    core.PersistentVolumeClaim
	secret   core.Secret
	network  networking.NetworkPolicy
	hooks    []*batch.Job // in the order in which Helm runs them
	roles    []*rbac.Role
	monitor  unstructured.Unstructured
	rules    unstructured.Unstructured
}

// decode is as strict as the API server: a field that is unknown, repeated, or of the wrong type or
// case fails the test.
func decode(t testing.TB, manifests string) *objects {
	t.Helper()
	o := new(objects)
	for text := range strings.SplitSeq(manifests, "\n---\n") {
		data, err := yaml.YAMLToJSONStrict([]byte(text))
		must(t, err)
		if string(data) == "null" { // two separators in a row
			continue
		}
		var head meta.PartialObjectMetadata
		must(t, json.UnmarshalCaseSensitivePreserveInts(data, &head))
		if wrong := validation.IsDNS1035Label(head.Name); len(wrong) > 0 && head.Kind != "ConfigMap" {
			t.Errorf("%s %s: %v", head.Kind, head.Name, wrong)
		}
		var into any
		switch head.APIVersion + " " + head.Kind {
		case "apps/v1 StatefulSet":
			into = &o.nodes
		case "apps/v1 Deployment":
			into = &o.follower
		case "v1 Service":
			o.services = append(o.services, new(core.Service))
			into = o.services[len(o.services)-1]
		case "v1 PersistentVolumeClaim":
			into = &o.claim
		case "policy/v1 PodDisruptionBudget":
			into = &o.budget
		case "batch/v1 Job":
			into = &o.job
			if head.Annotations["helm.sh/hook"] != "" {
				o.hooks = append(o.hooks, new(batch.Job))
				into = o.hooks[len(o.hooks)-1]
			}
		case "v1 Secret":
			into = &o.secret
		case "v1 ConfigMap":
			into = new(core.ConfigMap)
		case "v1 ServiceAccount":
			into = new(core.ServiceAccount)
		case "rbac.authorization.k8s.io/v1 Role":
			o.roles = append(o.roles, new(rbac.Role))
			into = o.roles[len(o.roles)-1]
		case "rbac.authorization.k8s.io/v1 RoleBinding":
			into = new(rbac.RoleBinding)
		case "networking.k8s.io/v1 NetworkPolicy":
			into = &o.network
		case "monitoring.coreos.com/v1 PodMonitor":
			into = &o.monitor
		case "monitoring.coreos.com/v1 PrometheusRule":
			into = &o.rules
		case "batch/v1 CronJob":
			into = &o.backup
		default:
			t.Fatalf("unknown kind:\n%s", text)
		}
		if wrong, err := json.UnmarshalStrict(data, into); err != nil || len(wrong) > 0 {
			t.Fatalf("%v %v in:\n%s", err, wrong, text)
		}
	}
	slices.SortStableFunc(o.hooks, func(a, b *batch.Job) int {
		return cmp.Compare(a.Annotations["helm.sh/hook-weight"], b.Annotations["helm.sh/hook-weight"])
	})
	return o
}

func install(t testing.TB, release, values string) *objects {
	t.Helper()
	return installIn(t, nil, release, values)
}

func installIn(t testing.TB, n namespace, release, values string) *objects {
	t.Helper()
	files, err := renderIn(n, release, values)
	must(t, err)
	return decode(t, joined(files))
}

func TestManifestsAreThoseOfTheChart(t *testing.T) {
	files, err := render("raftcask", "backup: {claimName: raftcask-backup}")
	must(t, err)
	backup := files["backup.yaml"]
	delete(files, "backup.yaml")
	delete(files, "shrink.yaml") // kubectl knows no hooks
	alerts, err := os.ReadFile("../../deploy/alerts.yaml")
	must(t, err)
	const head = "# Made from deploy/helm/raftcask by \"make manifests\". docs/kubernetes.md says how to use it.\n"
	for file, text := range map[string]string{
		manifestsDir + "/raftcask.yaml": head + joined(files),
		manifestsDir + "/backup.yaml":   head + backup,
		chartDir + "/alerts.yaml":       "# Copied from deploy/alerts.yaml by \"make manifests\", because a chart reads only its own files.\n" + string(alerts),
	} {
		if *write {
			must(t, os.WriteFile(file, []byte(text), 0o644))
		}
		if old, err := os.ReadFile(file); err != nil || string(old) != text {
			t.Errorf("%s is out of date: run \"make manifests\"", strings.TrimPrefix(file, "../../"))
		}
	}
}

const allValues = `
replicas: 5
image: {repository: example.test/raftcask, tag: "1.0", pullPolicy: Always}
imagePullSecrets: [{name: pull}]
secretName: "007"
tls: {secretName: certificate}
storage: {size: 1Ti, className: fast}
settings: {max-clients: 1000000, read-lease: true, audit-log: "/data/a: b"}
zone: {fromLabel: topology.kubernetes.io/zone}
antiAffinity: preferred
nodeSelector: {disk: nvme}
tolerations: [{key: database, operator: Exists}]
podAnnotations: {team: storage}
priorityClassName: high
clusterDomain: example.test
backup: {claimName: copies, schedule: "*/5 * * * *"}
`

func TestValuesReachThePods(t *testing.T) {
	o := install(t, strings.Repeat("long", 13), allValues)
	pod := o.nodes.Spec.Template.Spec
	for _, want := range []string{"--max-clients=1000000", "--read-lease=true", "--audit-log=/data/a: b"} {
		if !slices.Contains(pod.Containers[0].Args, want) {
			t.Errorf("%q is not in %q", want, pod.Containers[0].Args)
		}
	}
	if !slices.ContainsFunc(pod.Containers[0].Env, func(v core.EnvVar) bool {
		return v.Name == "RAFTCASK_ZONE" && v.ValueFrom.FieldRef.FieldPath == "metadata.labels['topology.kubernetes.io/zone']"
	}) {
		t.Errorf("the zone is not in %v", pod.Containers[0].Env)
	}
	if len(pod.Affinity.PodAntiAffinity.PreferredDuringSchedulingIgnoredDuringExecution) != 1 {
		t.Errorf("affinity: %v", pod.Affinity)
	}
	if len(o.backup.Name) > 52 || len(o.nodes.Name) > 52 { // Kubernetes appends 11 characters
		t.Errorf("names are too long: %s, %s", o.backup.Name, o.nodes.Name)
	}
	for _, p := range []core.PodSpec{pod, o.job.Spec.Template.Spec, o.backup.Spec.JobTemplate.Spec.Template.Spec, o.hooks[0].Spec.Template.Spec} {
		if p.Containers[0].Image != "example.test/raftcask:1.0" || len(p.ImagePullSecrets) != 1 || len(p.Tolerations) != 1 ||
			p.NodeSelector["disk"] != "nvme" || p.PriorityClassName != "high" {
			t.Errorf("pod %s lacks values: %+v", p.Containers[0].Name, p)
		}
	}
}

func TestChartPassesPatternsOfQueuesOn(t *testing.T) {
	for values, want := range map[string]string{
		"replicas: 3":                       "",
		`redeliver: ["*:queue:*", "{a}$$"]`: "--redeliver=*:queue:*,{a}$$$$", // Kubernetes reads $$ as $
		`redeliver: "queue:*,celery*"`:      "--redeliver=queue:*,celery*",
		`atMostOnce: ["tokens:*", "a$"]`:    "--at-most-once=tokens:*,a$$",
	} {
		args := install(t, "raftcask", values).nodes.Spec.Template.Spec.Containers[0].Args
		args = slices.DeleteFunc(args, func(arg string) bool {
			return !strings.HasPrefix(arg, "--redeliver") && !strings.HasPrefix(arg, "--at-most-once")
		})
		if got := strings.Join(args, " "); got != want {
			t.Errorf("%s gives %q, want %q", values, got, want)
		}
	}
}

func TestMistakesInValuesAreRefused(t *testing.T) {
	for _, values := range []string{"replica: 5", "replicas: 0", "tls: {enabled: true}", "etcd: true", "antiAffinity: hard", "settings: {bootstrap-expect: 3}",
		"backup: {claimName: copies, encryptTo: [age1a]}", bucketValues + ", claimName: copies}", "restore: {name: first}",
		"userId: 0", "redeliver: true", `redeliver: [""]`, "userId: root", "service: {type: ExternalName}", "monitoring: {rules: true}",
		`backup: {bucket: "s3://b", encryptTo: [AGE-SECRET-KEY-1A]}`,
	} {
		if _, err := render("raftcask", values); err == nil {
			t.Errorf("%s was accepted", values)
		}
	}
}

const bucketValues = `backup: {bucket: "s3://backups/prod", encryptTo: [age1a, age1b], keep: 30d, secretName: aws, serviceAccountName: role`

func TestChartBacksUpToABucketAndRestoresFromIt(t *testing.T) {
	check := func(pod core.PodSpec, want ...string) {
		t.Helper()
		c := pod.Containers[0]
		args := slices.DeleteFunc(c.Args, func(arg string) bool { return strings.HasPrefix(arg, "--addr=raftcask-0.") })
		if !slices.Equal(args, want) || c.EnvFrom[0].SecretRef.Name != "aws" || pod.ServiceAccountName != "role" || len(c.VolumeMounts) != len(pod.Volumes) {
			t.Errorf("want %q in %+v", want, pod)
		}
	}
	backup := []string{"backup", "s3://backups/prod", "--keep=30d", "--encrypt-to=age1a", "--encrypt-to=age1b"}
	check(install(t, "raftcask", bucketValues+"}").backup.Spec.JobTemplate.Spec.Template.Spec, backup...)

	o := install(t, "raftcask", bucketValues+", continuous: true, instanceRole: true}")
	check(o.follower.Spec.Template.Spec, append(backup, "--follow", "--s3-instance-role")...)
	if o.backup.Name != "" || o.follower.Spec.Strategy.Type != apps.RecreateDeploymentStrategyType {
		t.Error("there can be two writers")
	}

	o = installIn(t, namespace{}, "raftcask", bucketValues+"}\nrestore: {name: first, identitySecretName: key, until: 2026-03-14 10:26}")
	restore := o.hooks[0].Spec.Template.Spec
	check(restore, "restore", "s3://backups/prod", restore.Containers[0].Args[2], "--id=raftcask-0", "--until=2026-03-14 10:26", "--identity=/etc/raftcask-identity/key.txt")
	if o.claim.Name != o.nodes.Spec.VolumeClaimTemplates[0].Name+"-"+o.nodes.Name+"-0" {
		t.Errorf("the first node does not get the claim %+v", o.claim.ObjectMeta)
	}
}

func TestOnlyNodesAreSelected(t *testing.T) {
	o := install(t, "raftcask", "backup: {claimName: copies}")
	apart := o.nodes.Spec.Template.Spec.Affinity.PodAntiAffinity.RequiredDuringSchedulingIgnoredDuringExecution[0]
	selectors := []map[string]string{
		o.nodes.Spec.Selector.MatchLabels, o.budget.Spec.Selector.MatchLabels, apart.LabelSelector.MatchLabels,
		o.services[0].Spec.Selector, o.services[1].Spec.Selector,
	}
	outsiders := []labels.Set{o.job.Spec.Template.Labels, o.hooks[0].Spec.Template.Labels, o.backup.Spec.JobTemplate.Spec.Template.Labels, install(t, "other", "").nodes.Spec.Template.Labels}
	for _, set := range selectors {
		selector := labels.SelectorFromSet(set)
		if !selector.Matches(labels.Set(o.nodes.Spec.Template.Labels)) {
			t.Errorf("%v misses the nodes", selector)
		}
		for _, pod := range outsiders {
			if selector.Matches(pod) {
				t.Errorf("%v selects %v", selector, pod)
			}
		}
	}
	if got := o.budget.Spec.MaxUnavailable.String(); got != "1" {
		t.Errorf("%s nodes may be evicted at once", got)
	}
}

// TestUpgradesChangeOnlyWhatTheyMay: Kubernetes refuses a change to a Job, and restarts all nodes
// when their template changes.
func TestUpgradesChangeOnlyWhatTheyMay(t *testing.T) {
	three, five := install(t, "raftcask", ""), install(t, "raftcask", "replicas: 5")
	if three.nodes.Spec.Template.String() != five.nodes.Spec.Template.String() {
		t.Error("the running nodes restart when the cluster grows")
	}
	if three.job.Name == five.job.Name || three.job.Name == install(t, "raftcask", "image: {tag: next}").job.Name {
		t.Errorf("the Job %s keeps its name when its pod changes", three.job.Name)
	}
}

func TestEtcdPortIsOpenOnlyIfEnabled(t *testing.T) {
	for values, want := range map[string]bool{"": false, "etcd: {enabled: false}": false, "etcd: {enabled: true}": true} {
		o := install(t, "raftcask", values)
		node := o.nodes.Spec.Template.Spec.Containers[0]
		has := map[string]bool{
			"the flag":    slices.Contains(node.Args, "--etcd-addr=:2379"),
			"the address": slices.Contains(node.Args, "--etcd-advertise=$(POD_NAME).raftcask-nodes.raftcask.svc.cluster.local:2379"),
			"the port":    slices.Contains(node.Ports, core.ContainerPort{Name: "etcd", ContainerPort: 2379}),
		}
		for _, service := range o.services {
			has["the service "+service.Name] = slices.ContainsFunc(service.Spec.Ports, func(p core.ServicePort) bool {
				return p.Port == 2379 && p.TargetPort.StrVal == "etcd"
			})
		}
		for what, got := range has {
			if got != want {
				t.Errorf("with %q, %s: %t, want %t", values, what, got, want)
			}
		}
	}
}

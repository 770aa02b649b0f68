package kubernetes

import (
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/transport"
)

// running returns a namespace with a release whose nodes are ready, and with further objects.
func running(pods int, more namespace) namespace {
	n := namespace{
		"StatefulSet/raftcask": fmt.Sprintf("{spec: {replicas: %d}, status: {readyReplicas: %[1]d}}", pods),
		"Secret/raftcask":      "{kind: Secret}",
	}
	for i := range pods {
		n[fmt.Sprint("PersistentVolumeClaim/data-raftcask-", i)] = "{kind: PersistentVolumeClaim}"
	}
	maps.Copy(n, more)
	return n
}

// steps lists the Jobs that Helm runs at an event.
func (o *objects) steps(event string) string {
	var names []string
	for _, job := range o.hooks {
		if strings.Contains(job.Annotations["helm.sh/hook"], event) {
			names = append(names, strings.TrimPrefix(job.Name, "raftcask-"))
		}
	}
	return strings.Join(names, " ")
}

func wantRefusal(t *testing.T, n namespace, values, want string) {
	t.Helper()
	_, err := renderIn(n, "raftcask", values)
	wantText(t, fmt.Sprint(err), want)
}

func TestOnlyTheFirstInstallationMakesASecret(t *testing.T) {
	seen := map[string]bool{}
	for range 10 {
		data := installIn(t, namespace{}, "raftcask", "").secret.Data
		_, err := transport.ParseSecret(string(data["secret"]))
		must(t, err)
		seen[string(data["secret"])], seen[string(data["password"])] = true, true
	}
	if len(seen) != 20 {
		t.Errorf("only %d of 20 secrets and passwords differ", len(seen))
	}
	for name, o := range map[string]*objects{
		"an upgrade":           installIn(t, running(3, namespace{"Secret/raftcask": ""}), "raftcask", ""),
		"an existing Secret":   installIn(t, namespace{"Secret/raftcask": "{kind: Secret}"}, "raftcask", ""),
		"a Secret with a name": installIn(t, namespace{}, "raftcask", "secretName: later"),
		"helm template":        install(t, "raftcask", ""),
	} {
		if o.secret.Name != "" {
			t.Errorf("%s gets a new Secret", name)
		}
	}
	wantRefusal(t, running(3, namespace{"StatefulSet/raftcask": "", "Secret/raftcask": ""}), "", "the Secret raftcask that belongs to their data")
}

func TestLowerReplicasRemoveTheMembersFirst(t *testing.T) {
	for name, c := range map[string]struct {
		in   namespace
		want string
	}{
		"five pods":       {running(5, nil), "shrink"},
		"scaled by hand":  {running(3, namespace{"PersistentVolumeClaim/data-raftcask-3": ""}), "shrink"},
		"three pods":      {running(3, namespace{"PersistentVolumeClaim/data-raftcask-2-4": ""}), ""},
		"never a cluster": {running(5, namespace{"StatefulSet/raftcask": "spec: {replicas: 5}"}), ""},
	} {
		o := installIn(t, c.in, "raftcask", "")
		if got := o.steps("pre-upgrade"); got != c.want || o.steps("pre-rollback") != "shrink" {
			t.Errorf("%s: an upgrade runs %q, and a rollback %q", name, got, o.steps("pre-rollback"))
		}
		if o.nodes.Spec.PersistentVolumeClaimRetentionPolicy != nil {
			t.Error("kubectl scale may delete data")
		}
		for _, role := range o.roles {
			for _, rule := range role.Rules {
				if slices.Contains(rule.Verbs, "delete") && (len(rule.ResourceNames) == 0 || slices.Contains(rule.ResourceNames, "data-raftcask-2")) {
					t.Errorf("%s may delete the claim of a pod that stays", role.Name)
				}
			}
		}
	}
	wantRefusal(t, running(5, nil), "rbac: {create: false}", "cannot remove members")
	wantRefusal(t, running(5, namespace{"StatefulSet/raftcask": ""}), "", "may be voters")
}

func TestLastNodeDoesNotRestartWhenTheOthersGo(t *testing.T) {
	three := installIn(t, running(3, nil), "raftcask", "").nodes
	one := installIn(t, running(3, namespace{"StatefulSet/raftcask": asYAML(t, three)}), "raftcask", "replicas: 1").nodes
	if got, want := asYAML(t, one.Spec.Template), asYAML(t, three.Spec.Template); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestNoUpgradeFoundsASecondCluster(t *testing.T) {
	const down = "spec: {replicas: 3}"
	for name, c := range map[string]struct {
		in     namespace
		founds bool
	}{
		"ready":           {nil, false},
		"down, marked":    {namespace{"StatefulSet/raftcask": `metadata: {annotations: {raftcask/founded: "true"}}`}, false},
		"down, with Job":  {namespace{"StatefulSet/raftcask": down, "Job/raftcask-init-1": "status: {succeeded: 1}"}, false},
		"never a cluster": {namespace{"StatefulSet/raftcask": down, "Job/raftcask-init-1": "status: {failed: 1}"}, true},
	} {
		o := installIn(t, running(3, c.in), "raftcask", "")
		if (o.job.Name != "") != c.founds || (o.nodes.Annotations["raftcask/founded"] == "") != c.founds {
			t.Errorf("%s: the Job is %q, and the annotations are %v", name, o.job.Name, o.nodes.Annotations)
		}
	}
}

func TestRestoreRunsOnceAndStopsNothingBeforeTheBackupIsRead(t *testing.T) {
	const values = "{backup: {claimName: copies}, restore: {name: first}}"
	done := namespace{"ConfigMap/raftcask-restored-first": "{kind: ConfigMap}"}
	for name, c := range map[string]struct {
		in   namespace
		want string
	}{
		"in place":        {running(2, nil), "restore stop set-aside-1 set-aside-0 set-aside-backup"},
		"done before":     {running(2, done), ""},
		"all claims gone": {done, "restore set-aside-0 set-aside-backup"},
	} {
		o := installIn(t, c.in, "raftcask", values)
		if got := o.steps("pre-upgrade"); got != c.want || o.steps("pre-rollback") != "shrink" || o.job.Name != "" {
			t.Errorf("%s: an upgrade runs %q and %q, and a rollback %q", name, got, o.job.Name, o.steps("pre-rollback"))
		}
		resets := strings.Contains(o.nodes.Spec.Template.String(), "RAFTCASK_RESET_DEFAULT_USER")
		if isNew := c.in["Secret/raftcask"] == ""; resets != isNew || (o.claim.Name != "") != isNew {
			t.Errorf("%s: the password is reset: %t; the new claim is %q", name, resets, o.claim.Name)
		}
	}
	wantRefusal(t, nil, values, "cannot know whether this restore was done before")
}

func TestManifestsWithoutHelmSayWhatTheyCannotDo(t *testing.T) {
	files, err := render("raftcask", "")
	must(t, err)
	for _, want := range []string{"make no Secret", "restore no backup", "remove no members"} {
		wantText(t, joined(files), want)
	}
}

// "helm upgrade --reuse-values" gives the templates none of the values that 0.7 lacked.
func TestValuesOfRelease07GiveTheSameObjectsAsTheDefaults(t *testing.T) {
	if testing.Short() {
		t.Skip("needs git")
	}
	old, err := exec.Command("git", "show", "9e6b70bcbd5f44e7f7adc7e6fac6b33df6a11e95:deploy/helm/raftcask/values.yaml").Output()
	must(t, err)
	const values = "{backup: {claimName: copies}, networkPolicy: {enabled: true}, monitoring: {podMonitor: true, rules: true}, restore: {name: first}}"
	manifests := func(n namespace) string {
		files, err := renderIn(running(3, n), "raftcask", values)
		must(t, err)
		return regexp.MustCompile(`\d{8}-\d{6}`).ReplaceAllString(joined(files), "TIME")
	}
	if got, want := manifests(namespace{"values": string(old)}), manifests(nil); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestRepeatedCommandsWithARestoreLoseNoCluster(t *testing.T) {
	const values = "{backup: {bucket: 's3://b/p'}, restore: {name: first}}"
	const claim, secret = "{kind: PersistentVolumeClaim}", "{kind: Secret, metadata: {annotations: {helm.sh/hook: pre-install}}}"
	afterFailure := namespace{"Secret/raftcask": secret, "PersistentVolumeClaim/data-raftcask-0": claim}
	files, err := renderIn(afterFailure, "raftcask", values)
	must(t, err)
	if !strings.Contains(files["statefulset.yaml"], "RAFTCASK_RESET_DEFAULT_USER") {
		t.Error("after a second try, the jobs cannot log in with the Secret of the first")
	}
	afterFailure["ConfigMap/raftcask-restored-first"] = "{kind: ConfigMap}"
	files, err = renderIn(afterFailure, "raftcask", values)
	must(t, err)
	if strings.Contains(files["init.yaml"], "kind: Job") {
		t.Error("a second try founds an empty cluster")
	}

	restored := running(3, namespace{"StatefulSet/raftcask": "{spec: {replicas: 3}, metadata: {annotations: {raftcask/restored: first}}}"})
	if steps := installIn(t, restored, "raftcask", values).steps("pre-upgrade"); steps != "" {
		t.Errorf("without its ConfigMap, the restore is repeated: %s", steps)
	}
	deleted := running(3, namespace{"PersistentVolumeClaim/data-raftcask-3": "{metadata: {deletionTimestamp: '2026-01-01T00:00:00Z'}}"})
	if steps := installIn(t, deleted, "raftcask", values).steps("pre-upgrade"); strings.Contains(steps, "set-aside-3") || !strings.Contains(steps, "set-aside-2") {
		t.Errorf("a claim that is being deleted cannot be mounted: %s", steps)
	}
}

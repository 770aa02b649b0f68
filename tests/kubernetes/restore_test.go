package kubernetes

import (
	"fmt"
	"strings"
	"testing"

	core "k8s.io/api/core/v1"
)

func TestArgumentsOfOneRestoreNeverGovernAnother(t *testing.T) {
	record := func(data string) namespace { return namespace{"ConfigMap/raftcask-restored-first": "data: " + data} }
	first := record("{from: 's3://b/other', until: '8'}")
	const values = "{backup: {bucket: 's3://b/p'}, restore: {%s}}"
	for _, c := range []struct {
		in                namespace
		restore, leftover string
	}{
		{running(3, first), "name: second, until: '8'", "until"},
		{running(3, first), "name: second, from: 's3://b/other'", "from"},
		{running(3, first), "name: second, until: '8', confirm: first", "until"},
		{first, "name: first, until: '8', confirm: first", "until"},                     // a new installation with the old values
		{running(3, record("{from: 's3://b/p'}")), "name: second, until: '9'", "until"}, // the record of 0.8
		{running(3, namespace{"StatefulSet/raftcask": "metadata: {annotations: {raftcask/restored: first}}"}), "name: second, until: '9'", "until"},
	} {
		wantRefusal(t, c.in, fmt.Sprintf(values, c.restore), "restore."+c.leftover+" is ")
	}
	for restore, want := range map[string]string{
		"name: second":                              "",
		"name: second, until: '9'":                  "--until=9",
		"name: second, until: '8', confirm: second": "--until=8",
	} {
		args := restorePod(t, installIn(t, running(3, first), "raftcask", fmt.Sprintf(values, restore))).Containers[0].Args
		if args[1] != "s3://b/p" || strings.Join(args[4:], " ") != want {
			t.Errorf("%s: the arguments are %q", restore, args)
		}
	}
	files, err := renderIn(running(3, nil), "raftcask", fmt.Sprintf(values, "name: first, until: '8'"))
	must(t, err)
	wantText(t, files["restore.yaml"], `until: "8"`)
}

func restorePod(t *testing.T, o *objects) core.PodSpec {
	t.Helper()
	for _, job := range o.hooks {
		if job.Name == "raftcask-restore" {
			return job.Spec.Template.Spec
		}
	}
	t.Fatal("nothing is restored")
	return core.PodSpec{}
}

func TestBackupToAClaimTakesItsRetention(t *testing.T) {
	o := install(t, "raftcask", "{backup: {claimName: copies, keep: 30d}}")
	wantText(t, strings.Join(o.backup.Spec.JobTemplate.Spec.Template.Spec.Containers[0].Args, " "), "--keep=30d")
}

func TestBackupAndRestoreCanTrustAPrivateAuthority(t *testing.T) {
	o := installIn(t, namespace{}, "raftcask", `{restore: {name: first}, backup: {bucket: 's3://b/p', continuous: true, owner: id, extraArgs: ['--s3-sse=aws:kms'],
  extraVolumes: [{name: authority, secret: {secretName: bucket-ca}}], extraVolumeMounts: [{name: authority, mountPath: /etc/bucket-ca}]}}`)
	backup := o.follower.Spec.Template.Spec
	for _, pod := range []core.PodSpec{backup, restorePod(t, o), manifest(t, "restore-bucket.yaml").job.Spec.Template.Spec} {
		wantText(t, asYAML(t, pod.Volumes), "secretName: bucket-ca")
		wantText(t, asYAML(t, pod.Containers[0].VolumeMounts), "mountPath: /etc/bucket-ca")
	}
	wantText(t, strings.Join(backup.Containers[0].Args, " "), "--owner=id --s3-sse=aws:kms")
}

func TestFirstSyncOfArgoCDWaitsForNoSecret(t *testing.T) {
	o := install(t, "raftcask", "{secretName: later, tls: {secretName: later-too}}")
	if got := asYAML(t, o.hooks[0].Spec.Template.Spec.Volumes); len(o.hooks) != 1 || strings.Count(got, "optional: true") != 2 {
		t.Errorf("the first of %d hooks has the volumes:\n%s", len(o.hooks), got)
	}
	if strings.Contains(asYAML(t, o.nodes.Spec.Template.Spec.Volumes), "optional") {
		t.Error("a node may start without its secrets")
	}
}

package kubelets

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

func TestChart(t *testing.T) {
	began := time.Now()
	sh(t, "testdata/up")
	t.Logf("Kubernetes %s is up after %v", sh(t, "kubelet --version | cut -d' ' -f2"), time.Since(began).Round(time.Second))
	t.Run("failures", testFailures)
	t.Run("values", testValues)
	t.Run("from 0.12", testUpgradeFrom012)
	t.Run("bucket", testBucket)
}

// testFailures disturbs the machines, so no other test runs beside it.
func testFailures(t *testing.T) {
	r := newRelease(t, "failures")
	r.step(t, "the installation", planned, func(t *testing.T) {
		r.install(t, chart, "new", "--set antiAffinity=required")
		r.awaitVoters(t, 3)
		r.connect(t, nil)
	})
	r.step(t, "a deleted claim", planned, r.deleteClaim)
	r.step(t, "a late volume", planned, r.delayVolume)
	r.step(t, "a drain", planned, r.drain)
	r.step(t, "a silent machine", unplanned, r.silenceMachine)
}

func testValues(t *testing.T) {
	t.Parallel()
	r := newRelease(t, "values")
	var secret string
	r.step(t, "the installation makes its Secret", planned, func(t *testing.T) {
		sh(t, `echo '{"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "copies"},
			"spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}' | %s`, r.kubectl("create -f -"))
		r.install(t, chart, "new", "--set userId=1000680000,service.type=NodePort,networkPolicy.enabled=true "+
			`--set backup.claimName=copies,backup.schedule='0 0 29 2 *' --set-json 'extraEnv=[{"name": "RAFTCASK_AUDIT_LOG", "value": "/audit/log"}]' `+
			`--set-json 'extraVolumes=[{"name": "audit", "emptyDir": {}}],extraVolumeMounts=[{"name": "audit", "mountPath": "/audit"}]'`)
		r.awaitVoters(t, 3)
		r.connect(t, nil)
		secret = r.get(t, "secret raftcask", ".data")
	})
	scale := func(t *testing.T, line string, replicas int) {
		sh(t, "%s", line)
		r.awaitVoters(t, replicas)
		r.awaitClaims(t, replicas)
		if r.get(t, "secret raftcask", ".data") != secret {
			t.Error("the Secret has changed")
		}
	}
	r.step(t, "from 3 to 5", planned, func(t *testing.T) { scale(t, r.upgrade("--set replicas=5"), 5) })
	r.step(t, "from 5 to 3, with the leader and clients on those that go", planned, func(t *testing.T) {
		sh(t, "%s; %s", r.raftcask(0, "cluster transfer raftcask-4"), r.raftcask(0, "do CLIENT KILL TYPE normal"))
		sh(t, "%s; %s", r.raftcask(1, "do CLIENT KILL TYPE normal"), r.raftcask(2, "do CLIENT KILL TYPE normal"))
		scale(t, r.upgrade("--set replicas=3"), 3)
	})
	r.step(t, "helm rollback to 5", planned, func(t *testing.T) { scale(t, r.helm("rollback", "2 --wait"), 5) })
	r.step(t, "helm rollback to 3", planned, func(t *testing.T) { scale(t, r.helm("rollback", "3 --wait"), 3) })
	r.step(t, "from 3 to 1", planned, func(t *testing.T) { scale(t, r.upgrade("--set replicas=1"), 1) })
	r.step(t, "from 1 to 3", planned, func(t *testing.T) { scale(t, r.upgrade("--set replicas=3"), 3) })

	var saved []string
	r.step(t, "a restore that fails stops nothing", planned, func(t *testing.T) {
		saved = r.keys()
		sh(t, "%s", r.raftcask(0, "set state good"))
		r.backUp(t, "first")
		sh(t, "%s", r.raftcask(0, "set state spoiled"))
		wantRefusal(t, r.upgrade("--set restore.name=first,restore.from=misspelled"), "nothing was restored")
	})
	r.step(t, "a restore from the claim", planned, func(t *testing.T) {
		r.stop()
		scale(t, r.upgrade("--set restore.name=first,restore.from="), 3)
		awaitOutput(t, r.raftcask(2, "get state"), "good")
		sh(t, "ls %s/raftcask.before-*/identity.json %s/raftcask.before-first", r.volume(t, "data-raftcask-1"), r.volume(t, "copies"))
		r.connect(t, saved)
	})
	r.step(t, "backups go on, and no upgrade restores again", planned, func(t *testing.T) {
		r.backUp(t, "second")
		r.awaitWrites(t)
		scale(t, r.upgrade(""), 3)
	})
}

func (r *release) deleteClaim(t *testing.T) {
	began, pod := time.Now(), r.awaitVoters(t, 3).Leader
	sh(t, "%s", r.kubectl("delete pvc/data-"+pod+" pod/"+pod))
	awaitOutput(t, r.kubectl("get pod "+pod), "1/1")
	t.Logf("%s serves again after %v", pod, time.Since(began).Round(time.Second))
	r.awaitVoters(t, 3) // it gives up long before --replace-after
}

// delayVolume starts a pod on the empty mount point of its old claim.
func (r *release) delayVolume(t *testing.T) {
	id := func() string {
		return sh(t, "grep raft_id %s/raftcask/identity.json", r.volume(t, "data-raftcask-2"))
	}
	before, volume := id(), r.volume(t, "data-raftcask-2")
	without := func(do string) {
		sh(t, "kubectl cordon k1 k2 k3; %s; cd %s; %s; kubectl uncordon k1 k2 k3", r.kubectl("delete pod raftcask-2"), volume, do)
	}
	without("mv raftcask late")
	awaitOutput(t, r.raftcask(0, "cluster status"), "its volume may only be late")
	without("mv raftcask empty; mv late raftcask")
	if r.awaitVoters(t, 3); id() != before {
		t.Error("the node has not come back with its old data")
	}
}

func (r *release) drain(t *testing.T) {
	machine := r.get(t, "pod "+r.awaitVoters(t, 3).Leader, ".spec.nodeName")
	sh(t, "kubectl cordon k1 k2 k3; kubectl drain %s --timeout=3m --delete-emptydir-data", machine)
	wantRefusal(t, "kubectl drain k1 k2 k3 --timeout=3s --delete-emptydir-data", "disruption budget")
	sh(t, "kubectl uncordon k1 k2 k3")
	r.awaitVoters(t, 3)
}

// silenceMachine drops all packets of the leader's machine, until Kubernetes has noticed.
func (r *release) silenceMachine(t *testing.T) {
	pod := r.awaitVoters(t, 3).Leader
	machine := r.get(t, "pod "+pod, ".spec.nodeName")
	sh(t, "ip link set %s nomaster", machine)
	awaitOutput(t, r.kubectl("get pod "+pod+` -o 'jsonpath={.status.conditions[?(@.type=="Ready")].status}'`), "False")
	r.report(t)
	sh(t, "ip link set %s master br0", machine)
	sh(t, "kubectl wait node/%s --for=condition=Ready --timeout=3m; %s", machine, r.kubectl("wait --for=condition=Ready --timeout=3m pod/"+pod))
	r.awaitVoters(t, 3)
}

func testUpgradeFrom012(t *testing.T) {
	t.Parallel()
	r := newRelease(t, "upgrade")
	runs := func(t *testing.T, version string) {
		sh(t, "%s", r.kubectl("rollout status statefulset raftcask --timeout=5m"))
		for _, node := range r.awaitVoters(t, 3).Members {
			if node.Version != version {
				t.Errorf("%s runs version %s", node.ID, node.Version)
			}
		}
	}
	r.step(t, "the chart of 0.12", planned, func(t *testing.T) {
		sh(t, "%s", r.kubectl("create secret generic raftcask --from-literal=secret=$(raftcask secret) --from-literal=password=open-sesame"))
		r.install(t, chart012, "0.12", "")
		runs(t, "0.12")
		r.connect(t, nil)
	})
	r.step(t, "helm upgrade", planned, func(t *testing.T) {
		sh(t, "%s", r.upgrade("--set-string image.tag=new"))
		runs(t, "new")
	})
	r.step(t, "helm rollback", planned, func(t *testing.T) {
		sh(t, "%s", r.helm("rollback", "1 --wait"))
		runs(t, "0.12")
	})
}

// testBucket restores twice from a continuous backup. It then loses the whole namespace, and
// restores it into another one.
func testBucket(t *testing.T) {
	t.Parallel()
	const s3, values = "10.0.0.254:9000", "--set backup.bucket=s3://backups/prod,backup.secretName=bucket,backup.encryptTo={%s},backup.continuous=%t"
	dir := t.TempDir()
	must(t, os.MkdirAll(dir+"/s3/backups", 0o700))
	server, err := rig.StartS3(t.Context(), s3, dir+"/s3")
	must(t, err)
	defer func() { _ = server.Kill() }() // it may have ended
	env := strings.Join(slices.DeleteFunc(rig.S3Env("http://"+s3, "/"), func(v string) bool { return !strings.HasPrefix(v, "AWS_") }), "\n")
	must(t, os.WriteFile(dir+"/env", []byte(env), 0o600))
	key := sh(t, "age-keygen -o %s/key.txt; age-keygen -y %[1]s/key.txt", dir)
	newWithKeys := func(namespace string) *release {
		r := newRelease(t, namespace)
		sh(t, "%s %s/env; %s %[2]s/key.txt", r.kubectl("create secret generic bucket --from-env-file"), dir, r.kubectl("create secret generic key --from-file"))
		return r
	}

	first, second := newWithKeys("bucket"), newWithKeys("elsewhere")
	first.step(t, "a continuous backup", planned, func(t *testing.T) {
		first.install(t, chart, "new", fmt.Sprintf(values, key, true))
		first.awaitVoters(t, 3)
		first.connect(t, nil)
		awaitOutput(t, first.kubectl("logs deployment/raftcask-backup"), "backed up")
	})
	var cluster string // the latest
	restoreInPlace := func(t *testing.T, values, state string) {
		sh(t, "%s", first.upgrade(values))
		cluster = first.awaitVoters(t, 3).ClusterID
		awaitOutput(t, first.raftcask(0, "get state"), state)
		first.connect(t, first.keys())
		awaitOutput(t, first.kubectl("logs deployment/raftcask-backup"), "backed up cluster "+cluster)
	}
	// A backup that is told to end first stores all writes. The upgrade makes its Deployment again.
	endBackup := first.kubectl("delete deployment raftcask-backup --cascade=foreground")
	first.step(t, "a restore of a moment in place, after which the backup goes on", planned, func(t *testing.T) {
		first.stop()
		sh(t, "%s", first.raftcask(0, "set state march"))
		until := time.Now().UTC().Format(time.RFC3339Nano) // all machines have this clock
		sh(t, "%s", first.raftcask(0, "set state spoiled"))
		restoreInPlace(t, "--set restore.name=first,restore.identitySecretName=key --set-string restore.until="+until, "march")
	})
	first.step(t, "the moment of the first restore is refused for a second one", planned, func(t *testing.T) {
		sh(t, "%s", first.raftcask(0, "set state december"))
		wantRefusal(t, first.upgrade("--set restore.name=second"), "may be left over")
	})
	first.step(t, "a second restore has every write since the first", planned, func(t *testing.T) {
		first.stop()
		sh(t, "%s; %s", endBackup, first.raftcask(0, "set state spoiled"))
		restoreInPlace(t, "--set-string restore.name=second,restore.until=,restore.identitySecretName=key,restore.from=s3://backups/prod/"+cluster, "december")
	})
	second.step(t, "a restore into another namespace has every write", planned, func(t *testing.T) {
		first.stop()
		sh(t, "%s; %s", endBackup, first.helm("uninstall", ""))
		second.install(t, chart, "new", fmt.Sprintf(values, key, false)+" --set restore.name=first,restore.identitySecretName=key,restore.from=s3://backups/prod/"+cluster)
		second.awaitVoters(t, 3)
		second.connect(t, first.keys())
	})
	second.step(t, "backups go on", planned, func(t *testing.T) { second.backUp(t, "next") })
}

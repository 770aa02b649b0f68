package kubelets

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// release is an installation of the chart, in a namespace of its own.
type release struct {
	namespace string
	*writer   // nil before connect
}

func newRelease(t *testing.T, namespace string) *release {
	r := &release{namespace: namespace}
	sh(t, "kubectl create namespace %s; kubectl label namespace %[1]s pod-security.kubernetes.io/enforce=restricted", namespace)
	t.Cleanup(func() {
		if r.writer != nil {
			r.stop()
		}
		if !t.Failed() {
			sh(t, "%s", r.kubectl("delete statefulset,deployment,cronjob --all"))
		}
	})
	return r
}

func (r *release) kubectl(args string) string { return "kubectl -n " + r.namespace + " " + args }

func (r *release) helm(verb, args string) string {
	return fmt.Sprintf("helm -n %s %s raftcask %s", r.namespace, verb, args)
}

// raftcask returns a command line that runs in a pod.
func (r *release) raftcask(pod int, args string) string {
	return r.kubectl(fmt.Sprintf("exec raftcask-%d -- /raftcask %s", pod, args))
}

// install lets the pods of several releases share three machines.
func (r *release) install(t *testing.T, chart, tag, values string) {
	t.Helper()
	sh(t, "%s --wait --set antiAffinity=preferred,resources.requests.cpu=300m,image.repository=%s.test/raftcask --set-string image.tag=%s %s",
		r.helm("install", chart), os.Getenv("NAME"), tag, values)
}

func (r *release) upgrade(values string) string {
	return r.helm("upgrade", chart+" --wait --reuse-values "+values)
}

func (r *release) get(t *testing.T, objects, path string) string {
	t.Helper()
	return sh(t, "%s -o 'jsonpath={%s}'", r.kubectl("get "+objects), path)
}

// connect starts the writer, with the keys that the cluster must have already.
func (r *release) connect(t *testing.T, keys []string) {
	t.Helper()
	password := sh(t, "%s", r.kubectl("get secret raftcask -o 'go-template={{.data.password | base64decode}}'"))
	addr := r.get(t, "service raftcask", ".spec.clusterIP") + ":7379"
	probe := &connection{writer: &writer{addr: addr, password: password}}
	defer probe.close()
	eventually(t, func() error {
		_, err := probe.do("PING")
		return err
	})
	r.writer = startWriter(addr, password, keys)
}

// What a step may do to clients.
const (
	planned   = true  // it only closes connections
	unplanned = false // commands may fail in any way
)

// step runs a subtest, after which no acknowledged write may be lost. If the step cannot be
// finished, the test ends.
func (r *release) step(t *testing.T, name string, isPlanned bool, do func(t *testing.T)) {
	stuck := false
	t.Run(name, func(t *testing.T) {
		stuck = true
		defer func() {
			if t.Failed() {
				out, err := try(r.kubectl("get pods,pvc,jobs -o wide;") + r.kubectl("get events | tail -30;") +
					r.kubectl("logs --prefix --tail 25 --ignore-errors -l app.kubernetes.io/name=raftcask"))
				t.Log(out, err)
			}
		}()
		do(t)
		for kind := range r.report(t) {
			if isPlanned && kind != closed {
				t.Errorf("a client got: %s", kind)
			}
		}
		stuck = false
	})
	if stuck {
		t.FailNow()
	}
}

type members struct {
	ClusterID string `json:"cluster_id"`
	Leader    string
	Members   []struct {
		ID, Vote, Version string
		Ready             bool
	}
}

// awaitVoters waits until the first n pods are the only pods and the only members, and all of them
// vote and are ready.
func (r *release) awaitVoters(t *testing.T, n int) (m members) {
	t.Helper()
	var want []string
	for i := range n {
		want = append(want, fmt.Sprintf("raftcask-%d voter true", i))
	}
	eventually(t, func() error {
		out, err := try(r.kubectl("get pods -l app.kubernetes.io/component=node --no-headers"))
		if err != nil || strings.Count(out, "\n") != n-1 || strings.Count(out, " 1/1 ") != n || strings.Count(out, " Running ") != n {
			return fmt.Errorf("the pods are: %s %w", out, err)
		}
		if out, err = try(r.raftcask(0, "cluster members --output json")); err != nil {
			return err
		}
		m = members{}
		must(t, json.Unmarshal([]byte(out), &m))
		var got []string
		for _, node := range m.Members {
			if node.Vote != "not-a-member" {
				got = append(got, fmt.Sprint(node.ID, " ", node.Vote, " ", node.Ready))
			}
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("the members are %q", got)
		}
		return nil
	})
	return m
}

// awaitClaims waits until the claims of the first n pods are the only ones of nodes.
func (r *release) awaitClaims(t *testing.T, n int) {
	t.Helper()
	awaitOutput(t, r.kubectl("get pvc -l app.kubernetes.io/component=node -o name | wc -l"), fmt.Sprint(n))
}

// volume returns the folder that is the volume of a claim.
func (r *release) volume(t *testing.T, claim string) string {
	t.Helper()
	return os.Getenv("RUN") + "/share/volumes/" + r.get(t, "pvc "+claim, ".spec.volumeName")
}

// backUp runs the CronJob's pod now.
func (r *release) backUp(t *testing.T, name string) {
	t.Helper()
	sh(t, "%s", r.kubectl("create job --from=cronjob/raftcask-backup "+name))
	sh(t, "%s", r.kubectl("wait --for=condition=complete --timeout=3m job/"+name))
}

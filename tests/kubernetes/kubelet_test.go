package kubernetes

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	core "k8s.io/api/core/v1"

	"github.com/raftcask/raftcask/internal/rig"
)

// waitTimeout limits each wait.
const waitTimeout = 2 * time.Minute

// kubelet runs pods as Kubernetes would, in containers on a Docker network of their own: with their
// arguments, variables, user, limits, volumes, DNS names and probes. Each start gives a pod an
// address that no pod has had.
type kubelet struct {
	t       *testing.T
	name    string // of the network and the image, and the beginning of the containers' names
	dir     string // has a directory for each volume
	subnet  string // the first three numbers of the addresses
	used    int    // the last number of the newest address
	secrets map[string]map[string][]byte
	release *objects

	mu   sync.Mutex
	pods map[string]*pod // the nodes that run, by name
}

type pod struct {
	name, container, ip string
	spec                core.PodSpec
	hosts               []string // the DNS names that lead to it, ready or not
	leaving             bool     // no Service leads to it any more; guarded by kubelet.mu
}

func tryDocker(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", args...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("docker %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (k *kubelet) docker(args ...string) string {
	k.t.Helper()
	out, err := tryDocker(args...)
	must(k.t, err)
	return out
}

// newKubelet builds the image from the present source, and makes the network.
func newKubelet(t *testing.T, secrets map[string]map[string][]byte) *kubelet {
	if testing.Short() {
		t.Skip("needs Docker and root")
	}
	k := &kubelet{t: t, name: fmt.Sprintf("raftcask-chart-%08x", rand.Uint32()), dir: t.TempDir(), used: 1, secrets: secrets, pods: map[string]*pod{}}
	image := t.TempDir()
	must(t, os.Mkdir(filepath.Join(image, "data"), 0o755))
	build := exec.Command("go", "build", "-C", "../..", "-buildvcs=false", "-trimpath", "-ldflags=-s -w", "-o", image, "./cmd/raftcask")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build raftcask: %v\n%s", err, out)
	}
	k.docker("build", "-q", "--force-rm", "-t", k.name, "-f", "../../deploy/Containerfile", image)
	t.Cleanup(func() { k.docker("image", "rm", k.name) })
	var err error
	for range 20 { // the addresses may be in use
		k.subnet = fmt.Sprintf("10.214.%d", rand.IntN(256))
		if _, err = tryDocker("network", "create", "--internal", "--subnet", k.subnet+".0/24", k.name); err == nil {
			break
		}
	}
	must(t, err)
	t.Cleanup(func() { k.docker("network", "rm", k.name) })
	return k
}

// run starts a pod. Its container stays until the test ends, for its log.
func (k *kubelet) run(name string, spec core.PodSpec, hosts []string) *pod {
	k.t.Helper()
	k.used++
	p := &pod{name: name, container: fmt.Sprintf("%s-%s-%d", k.name, name, k.used), ip: fmt.Sprintf("%s.%d", k.subnet, k.used), spec: spec, hosts: hosts}
	c, user := spec.Containers[0], spec.SecurityContext
	if !*user.RunAsNonRoot || *user.RunAsUser == 0 || !*c.SecurityContext.ReadOnlyRootFilesystem || *c.SecurityContext.AllowPrivilegeEscalation {
		k.t.Fatalf("%s has more rights than it needs", name)
	}
	args := []string{
		"run", "--detach", "--name", p.container, "--hostname", name, "--network", k.name, "--ip", p.ip, "--no-healthcheck",
		"--dns", "127.0.0.1", // names that Docker does not know go nowhere
		"--user", fmt.Sprintf("%d:%d", *user.RunAsUser, *user.RunAsGroup), "--read-only", "--security-opt", "no-new-privileges",
		"--cap-drop", string(c.SecurityContext.Capabilities.Drop[0]), "--memory", fmt.Sprint(c.Resources.Limits.Memory().Value()),
	}
	for _, host := range hosts {
		args = append(args, "--network-alias", host)
	}
	for _, m := range c.VolumeMounts {
		args = append(args, "--mount", fmt.Sprintf("type=bind,source=%s,target=%s,readonly=%t", k.volume(p, m.Name), m.MountPath, m.ReadOnly))
	}
	var variables []string // in pairs: $(NAME), value
	for _, v := range c.Env {
		value := strings.NewReplacer(variables...).Replace(v.Value)
		if v.ValueFrom != nil {
			value = map[string]string{"metadata.name": name, "status.podIP": p.ip}[v.ValueFrom.FieldRef.FieldPath]
		}
		variables, args = append(variables, "$("+v.Name+")", value), append(args, "--env", v.Name+"="+value)
	}
	args = append(args, k.name)
	for _, arg := range c.Args {
		args = append(args, strings.NewReplacer(variables...).Replace(arg))
	}
	k.t.Cleanup(func() { k.remove(p) })
	k.docker(args...)
	return p
}

func (k *kubelet) remove(p *pod) {
	log, _ := tryDocker("logs", "--tail", "40", p.container) // there is none if the start has failed
	if k.t.Failed() {
		k.t.Logf("--- end of the log of %s:\n%s", p.container, log)
	}
	if _, err := tryDocker("rm", "--force", "--volumes", p.container); err != nil {
		k.t.Error(err)
	}
}

// volume returns the directory of a pod's volume. It belongs to root and to the pod's fsGroup.
func (k *kubelet) volume(p *pod, name string) string {
	k.t.Helper()
	group := int(*p.spec.SecurityContext.FSGroup)
	dir := filepath.Join(k.dir, name+"-"+p.name) // the name of a StatefulSet's claim
	var source core.VolumeSource
	if i := slices.IndexFunc(p.spec.Volumes, func(v core.Volume) bool { return v.Name == name }); i >= 0 {
		source = p.spec.Volumes[i].VolumeSource
	} else if name != k.release.nodes.Spec.VolumeClaimTemplates[0].Name {
		k.t.Fatalf("%s has no volume %s", p.name, name)
	}
	if source.PersistentVolumeClaim != nil {
		dir = filepath.Join(k.dir, source.PersistentVolumeClaim.ClaimName)
	}
	must(k.t, errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, 0, group), os.Chmod(dir, 0o775|os.ModeSetgid)))
	if source.Projected == nil {
		must(k.t, os.MkdirAll(filepath.Join(dir, "lost+found"), 0o700))
		return dir
	}
	for _, s := range source.Projected.Sources {
		for _, item := range s.Secret.Items {
			data, file := k.secrets[s.Secret.Name][item.Key], filepath.Join(dir, item.Path)
			if data == nil {
				k.t.Fatalf("there is no Secret %s with the key %s", s.Secret.Name, item.Key)
			}
			must(k.t, errors.Join(os.WriteFile(file, data, os.FileMode(*source.Projected.DefaultMode)), os.Chown(file, 0, group)))
		}
	}
	return dir
}

// apply makes a release the current one, and starts and deletes pods until their number is right.
func (k *kubelet) apply(release *objects) {
	k.t.Helper()
	k.release = release
	for i := len(k.pods) - 1; i >= int(*release.nodes.Spec.Replicas); i-- {
		k.delete(i)
	}
	for i := range int(*release.nodes.Spec.Replicas) {
		if k.pods[k.podName(i)] != nil {
			continue
		}
		k.start(i)
		if release.nodes.Spec.PodManagementPolicy != "Parallel" {
			k.awaitReady(i)
		}
	}
}

func (k *kubelet) podName(i int) string { return fmt.Sprintf("%s-%d", k.release.nodes.Name, i) }

func hostOf(s *core.Service) string { return s.Name + "." + s.Namespace + ".svc.cluster.local" }

// start starts a pod of the StatefulSet.
func (k *kubelet) start(i int) {
	k.t.Helper()
	var hosts []string
	for _, s := range k.release.services {
		if s.Name == k.release.nodes.Spec.ServiceName && s.Spec.ClusterIP == "None" && s.Spec.PublishNotReadyAddresses {
			hosts = []string{hostOf(s), k.podName(i) + "." + hostOf(s)}
		}
	}
	p := k.run(k.podName(i), k.release.nodes.Spec.Template.Spec, hosts)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pods[p.name] = p
}

// delete ends a pod gracefully.
func (k *kubelet) delete(i int) {
	k.t.Helper()
	k.mu.Lock()
	p := k.pods[k.podName(i)]
	p.leaving = true
	k.mu.Unlock()
	time.Sleep(time.Duration(p.spec.Containers[0].Lifecycle.PreStop.Sleep.Seconds) * time.Second)
	k.docker("stop", "-t", fmt.Sprint(*p.spec.TerminationGracePeriodSeconds), p.container)
	k.forget(p)
	if code := k.docker("wait", p.container); code != "0" {
		k.t.Fatalf("%s has ended with exit code %s", p.name, code)
	}
}

// kill ends a pod as the loss of its machine does.
func (k *kubelet) kill(i int) {
	k.t.Helper()
	p := k.pods[k.podName(i)]
	k.docker("kill", p.container)
	k.docker("wait", p.container)
	k.forget(p)
}

func (k *kubelet) forget(p *pod) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.pods, p.name)
}

// deleteClaim deletes the volume of a pod that does not run.
func (k *kubelet) deleteClaim(i int) {
	k.t.Helper()
	must(k.t, os.RemoveAll(filepath.Join(k.dir, k.release.nodes.Spec.VolumeClaimTemplates[0].Name+"-"+k.podName(i))))
}

// job runs a pod to its end, and returns its output.
func (k *kubelet) job(name string, spec core.PodSpec) string {
	k.t.Helper()
	return k.finish(k.run(name, spec, nil))
}

func (k *kubelet) finish(p *pod) string {
	k.t.Helper()
	if code := k.docker("wait", p.container); code != "0" {
		k.t.Fatalf("%s has ended with exit code %s", p.name, code)
	}
	return k.docker("logs", p.container)
}

// exec is "kubectl exec POD -- /raftcask …".
func (k *kubelet) exec(i int, args ...string) (string, error) {
	return tryDocker(append([]string{"exec", k.pods[k.podName(i)].container, "/raftcask"}, args...)...)
}

func (p *pod) port(name string) int32 {
	for _, port := range p.spec.Containers[0].Ports {
		if port.Name == name {
			return port.ContainerPort
		}
	}
	return 0
}

func (p *pod) probe(probe *core.Probe) error {
	client := http.Client{
		Timeout:   time.Duration(probe.TimeoutSeconds) * time.Second,
		Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}, // as Kubernetes does
	}
	get := probe.HTTPGet
	res, err := client.Get(fmt.Sprintf("%s://%s:%d%s", strings.ToLower(string(get.Scheme)), p.ip, p.port(get.Port.StrVal), get.Path))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s of %s: %s", get.Path, p.name, res.Status)
	}
	return nil
}

// live runs the probes whose failure would restart the container.
func (p *pod) live() error {
	return errors.Join(p.probe(p.spec.Containers[0].StartupProbe), p.probe(p.spec.Containers[0].LivenessProbe))
}

func (p *pod) ready() error { return p.probe(p.spec.Containers[0].ReadinessProbe) }

func (k *kubelet) awaitReady(ordinals ...int) {
	k.t.Helper()
	for _, i := range ordinals {
		p := k.pods[k.podName(i)]
		eventually(k.t, func() error { return errors.Join(p.live(), p.ready()) })
	}
}

// dial connects as a client inside Kubernetes does: to a pod by its name, or through a Service to
// any pod that is ready.
func (k *kubelet) dial(services []*core.Service) func(ctx context.Context, network, addr string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		var pods []pod
		k.mu.Lock()
		for _, p := range k.pods { // in random order
			pods = append(pods, *p)
		}
		k.mu.Unlock()
		for _, p := range pods {
			if slices.Contains(p.hosts, host) {
				return new(net.Dialer).DialContext(ctx, network, p.ip+":"+port)
			}
			if target := servicePort(services, addr); target != "" && !p.leaving && p.ready() == nil {
				return new(net.Dialer).DialContext(ctx, network, fmt.Sprintf("%s:%d", p.ip, p.port(target)))
			}
		}
		return nil, fmt.Errorf("no pod is at %s", addr)
	}
}

// servicePort returns the name of the pods' port to which the address of a Service leads, or "".
func servicePort(services []*core.Service, addr string) string {
	for _, s := range services {
		for _, port := range s.Spec.Ports {
			if addr == fmt.Sprintf("%s:%d", hostOf(s), port.Port) {
				return port.TargetPort.StrVal
			}
		}
	}
	return ""
}

func eventually(t testing.TB, check func() error) {
	t.Helper()
	if err := rig.Until(context.Background(), waitTimeout, check); err != nil {
		t.Fatal(err)
	}
}

package kubernetes

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	clientset "k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestDeploymentRollsOutWhileNodesFail creates 500 pods, and then replaces them. Meanwhile
// raftcask's leader is killed twice, and each of its nodes restarts.
func TestDeploymentRollsOutWhileNodesFail(t *testing.T) {
	const pods = 500
	c, api := startWithAPIServer(t)
	plane := startControlPlane(t, api)
	leaders := plane.leaders(time.Time{})

	// goOn lets 80 more pods start, and returns after the first 10. So the rollout is busy during
	// each failure, and cannot end before the last one.
	goOn := func() {
		before := plane.started.Load()
		plane.allowed.Store(before + 80)
		plane.await("pods start", func() error {
			if n := plane.started.Load(); n < before+10 {
				return fmt.Errorf("%d have started", n)
			}
			return nil
		})
	}
	killLeader := func() {
		leader := leaderOf(t, c, api.client)
		goOn()
		leader.Kill()
		goOn()
		restart(t, api, leader)
	}
	deployments, labels := plane.client.AppsV1().Deployments("default"), map[string]string{"app": "web"}
	rolledOut := func(generation int64) {
		plane.allowed.Store(math.MaxInt64)
		plane.await("the rollout ends", func() error {
			d, err := deployments.Get(t.Context(), "web", meta.GetOptions{})
			if s := d.Status; err == nil && (s.ObservedGeneration != generation || s.Replicas != pods || s.UpdatedReplicas != pods || s.AvailableReplicas != pods) {
				return fmt.Errorf("%+v", s)
			}
			return err
		})
		plane.allowed.Store(plane.started.Load())
	}

	_, err := deployments.Create(t.Context(), &apps.Deployment{ObjectMeta: meta.ObjectMeta{Name: "web"}, Spec: apps.DeploymentSpec{
		Replicas: new(int32(pods)), Selector: &meta.LabelSelector{MatchLabels: labels},
		Template: core.PodTemplateSpec{ObjectMeta: meta.ObjectMeta{Labels: labels}, Spec: core.PodSpec{Containers: []core.Container{{Name: "web", Image: "web:1"}}}},
	}}, meta.CreateOptions{})
	check(t, err)
	killLeader()
	rolledOut(1)

	_, err = deployments.Patch(t.Context(), "web", types.JSONPatchType,
		[]byte(`[{"op":"replace","path":"/spec/template/spec/containers/0/image","value":"web:2"}]`), meta.PatchOptions{})
	check(t, err)
	killLeader()
	for _, n := range c.Nodes {
		goOn()
		n.Stop()
		restart(t, api, n)
	}
	recovered := time.Now()
	rolledOut(2)

	plane.await("only new pods are left", func() error {
		list, err := plane.client.CoreV1().Pods("default").List(t.Context(), meta.ListOptions{})
		for _, pod := range list.Items {
			if len(list.Items) != pods || pod.Spec.Containers[0].Image != "web:2" {
				return fmt.Errorf("%d pods, one of them with %s", len(list.Items), pod.Spec.Containers[0].Image)
			}
		}
		return err
	})
	if now := plane.leaders(recovered); now != leaders {
		t.Errorf("the leaders were %s, and are %s", leaders, now)
	}
}

// restart starts a node, and waits until it is ready. The harness has no TLS.
func restart(t *testing.T, api *apiServer, n *harness.Node) {
	n.Start()
	harness.Eventually(t, testTimeout, n.ID+" is ready", func() error {
		response, err := api.client.Get("https://" + n.HTTP + "/readyz")
		if err != nil {
			return err
		}
		if _ = response.Body.Close(); response.StatusCode != http.StatusOK {
			return fmt.Errorf("%s", response.Status)
		}
		return nil
	})
}

// TestHelmInstallsAndUpgradesTheChart runs Helm as the manual does, under the strictest of the Pod
// Security Standards. The pods are created and scheduled, but their containers do not run.
func TestHelmInstallsAndUpgradesTheChart(t *testing.T) {
	_, api := startWithAPIServer(t)
	plane := startControlPlane(t, api)
	plane.allowed.Store(math.MaxInt64)
	_, err := plane.client.CoreV1().Namespaces().Create(t.Context(), &core.Namespace{ObjectMeta: meta.ObjectMeta{Name: "raftcask", Labels: map[string]string{
		"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted",
	}}}, meta.CreateOptions{})
	check(t, err)
	for i := range 5 {
		_, err := plane.client.CoreV1().PersistentVolumes().Create(t.Context(), &core.PersistentVolume{
			ObjectMeta: meta.ObjectMeta{Name: fmt.Sprint("volume-", i)},
			Spec: core.PersistentVolumeSpec{
				Capacity:               core.ResourceList{core.ResourceStorage: resource.MustParse("10Gi")},
				AccessModes:            []core.PersistentVolumeAccessMode{core.ReadWriteOnce},
				PersistentVolumeSource: core.PersistentVolumeSource{HostPath: &core.HostPathVolumeSource{Path: "/volume"}},
			},
		}, meta.CreateOptions{})
		check(t, err)
	}
	spread := func(want int) {
		t.Helper()
		machines := map[string]bool{}
		for i := range want {
			pod, err := plane.client.CoreV1().Pods("raftcask").Get(t.Context(), fmt.Sprint("raftcask-", i), meta.GetOptions{})
			check(t, err)
			machines[pod.Spec.NodeName] = true
		}
		if len(machines) != want {
			t.Errorf("%d nodes are on the machines %v", want, machines)
		}
	}
	const chart = "../../../deploy/helm/raftcask"
	helm(t, api, "install", "raftcask", chart, "--wait")
	spread(3)
	helm(t, api, "upgrade", "raftcask", chart, "--wait", "--set", "replicas=5,etcd.enabled=true,tls.secretName=certificate,backup.claimName=copies", "--set-string", "image.tag=2")
	spread(5)
}

// controlPlane is a real controller manager and a real scheduler, with simulated machines.
type controlPlane struct {
	t        *testing.T
	client   *clientset.Clientset
	programs map[string]*rig.Process

	started, allowed atomic.Int64 // how many pods the machines have started, and may start
}

func startControlPlane(t *testing.T, api *apiServer) *controlPlane {
	config, err := clientcmd.BuildConfigFromFlags("", api.kubeconfig)
	check(t, err)
	config.QPS = -1 // no limit
	p := &controlPlane{t: t, client: clientset.NewForConfigOrDie(config), programs: map[string]*rig.Process{}}
	for name, flags := range map[string][]string{
		"kube-controller-manager": {"--node-monitor-grace-period=1h"}, // the machines send no heartbeats
		"kube-scheduler":          nil,
	} {
		p.programs[name] = start(t, name, append(flags, "--kubeconfig", api.kubeconfig, "--secure-port=0", "--kube-api-qps=100", "--kube-api-burst=200")...)
	}
	room := core.ResourceList{core.ResourceCPU: resource.MustParse("16"), core.ResourceMemory: resource.MustParse("64Gi"), core.ResourcePods: resource.MustParse("110")}
	for i := range 10 {
		name := fmt.Sprint("machine-", i)
		_, err := p.client.CoreV1().Nodes().Create(t.Context(), &core.Node{
			ObjectMeta: meta.ObjectMeta{Name: name, Labels: map[string]string{core.LabelHostname: name}},
			Status:     core.NodeStatus{Capacity: room, Allocatable: room, Conditions: []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}}},
		}, meta.CreateOptions{})
		check(t, err)
	}
	var kubelet sync.WaitGroup
	kubelet.Go(func() {
		for ctx := t.Context(); ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			p.runPods(ctx)
		}
	})
	t.Cleanup(kubelet.Wait)
	return p
}

// runPods does what kubelets would report. What fails is tried again in the next call.
func (p *controlPlane) runPods(ctx context.Context) {
	list, _ := p.client.CoreV1().Pods("").List(ctx, meta.ListOptions{FieldSelector: "spec.nodeName!="})
	for _, pod := range list.Items {
		pods := p.client.CoreV1().Pods(pod.Namespace)
		switch {
		case pod.DeletionTimestamp != nil:
			_ = pods.Delete(ctx, pod.Name, meta.DeleteOptions{GracePeriodSeconds: new(int64(0)), Preconditions: meta.NewUIDPreconditions(string(pod.UID))})
		case pod.Status.Phase == core.PodPending && p.started.Load() < p.allowed.Load():
			pod.Status.Phase = core.PodSucceeded
			if pod.Spec.RestartPolicy == core.RestartPolicyAlways {
				pod.Status.Phase = core.PodRunning
				pod.Status.Conditions = append(pod.Status.Conditions, core.PodCondition{Type: core.PodReady, Status: core.ConditionTrue, LastTransitionTime: meta.Now()})
			}
			if _, err := pods.UpdateStatus(ctx, &pod, meta.UpdateOptions{}); err == nil {
				p.started.Add(1)
			}
		}
	}
}

// await waits for a condition. A program that loses its leadership exits, and so fails the test.
func (p *controlPlane) await(what string, ok func() error) {
	p.t.Helper()
	harness.Eventually(p.t, testTimeout, what, func() error {
		for name, process := range p.programs {
			if !process.Running() {
				p.t.Fatalf("%s has ended:\n%s", name, process.Tail())
			}
		}
		return ok()
	})
}

// leaders waits until both programs have renewed their leases after some time, and describes them.
func (p *controlPlane) leaders(after time.Time) (text string) {
	p.t.Helper()
	for _, name := range []string{"kube-controller-manager", "kube-scheduler"} {
		p.await(name+" renews its lease", func() error {
			lease, err := p.client.CoordinationV1().Leases("kube-system").Get(p.t.Context(), name, meta.GetOptions{})
			if err != nil {
				return err
			}
			if !lease.Spec.RenewTime.After(after) {
				return fmt.Errorf("it was renewed at %v", lease.Spec.RenewTime)
			}
			text += fmt.Sprintf("[%s since %v]", *lease.Spec.HolderIdentity, lease.Spec.AcquireTime)
			return nil
		})
	}
	return text
}

// Package kubelets tests the Helm chart on a whole Kubernetes: "make test-kubelets".
//
// The machines are containers that boot Debian's systemd. k0 has the control plane, which stores
// its objects in raftcask, and CoreDNS. k1 to k3 have a kubelet and containerd. All programs come
// from Go modules and Debian's packages, and stay in bin/kubelets between runs.
//
// The test runs in a network namespace of its own, which has no way out. The machines' only link
// is a bridge in it. They see the host's kernel settings read-only.
package kubelets

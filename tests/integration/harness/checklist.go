package harness

import (
	"fmt"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// Checklist has the files of a cluster that follows the production checklist. A nil *Checklist
// stands for a bare cluster, whose clients need neither TLS nor a login.
type Checklist struct {
	*checklist.Files
	Queues []string // patterns for --redeliver
}

// StartChecklistCluster is StartCluster for the cluster of the production checklist. The user of
// applications has all keys and channels. Methods of the cluster and its nodes act as the operator.
func StartChecklistCluster(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, n, flags...)
	c.Follow(NewChecklist(t))
	c.StartAll()
	c.WaitReady()
	c.Checklist.CreateUser(t, c.Addrs(), "*")
	return c
}

// NewChecklist writes the files of one cluster. The certificate also covers the hosts.
func NewChecklist(t testing.TB, hosts ...string) *Checklist {
	t.Helper()
	files, err := checklist.Write(TempDir(t), hosts...)
	if err != nil {
		t.Fatal(err)
	}
	return &Checklist{Files: files}
}

// Follow gives all nodes the settings of the checklist, before their first start.
func (c *Cluster) Follow(l *Checklist) {
	c.T.Helper()
	c.Checklist = l
	for _, n := range c.Nodes {
		n.Follow(l)
	}
}

// Follow gives a node the settings of the checklist, before its first start.
func (n *Node) Follow(l *Checklist) {
	n.T.Helper()
	if l != nil {
		n.Checklist, n.Sentinel = l, FreeAddr(n.T)
	}
}

// CreateUser creates or replaces the user of applications, with the keys and channels that match
// the patterns. It returns when that user can log in at each address.
func (l *Checklist) CreateUser(t testing.TB, addrs []string, patterns ...string) {
	t.Helper()
	if l == nil {
		return
	}
	await := func(a Access, addr string, args []string) {
		Eventually(t, ReadyTimeout, addr+" knows the user", func() error {
			if reply := a.Ask(addr, args...); reply != OK {
				return fmt.Errorf("%s: %v", args[0], reply)
			}
			return nil
		})
	}
	await(l.Operator(), addrs[0], checklist.CreateUser(patterns...))
	for _, addr := range addrs {
		await(Access{TLS: l.TLS()}, addr, l.Application().Auth())
	}
}

// Application returns the access of the restricted user.
func (l *Checklist) Application() Access {
	if l == nil {
		return Access{}
	}
	return Access{TLS: l.TLS(), User: checklist.User, Password: checklist.Password}
}

// Operator returns the access of the user default.
func (l *Checklist) Operator() Access {
	if l == nil {
		return Access{}
	}
	return Access{TLS: l.TLS(), Password: checklist.AdminPassword}
}

// OperatorFlags returns the flags with which a raftcask command logs in as the operator.
func (l *Checklist) OperatorFlags() []string {
	if l == nil {
		return nil
	}
	return []string{"--tls-ca", l.CA, "--password-file", l.AdminPassword}
}

package software

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig/checklist"
)

// checklistCluster is the cluster of the production checklist. Each queue has the user that
// docs/queues.md gives it, and Patroni logs in as checklist.User.
type checklistCluster struct {
	t     *testing.T
	files *checklist.Files
	addrs []string
}

func startChecklistCluster(t *testing.T) *checklistCluster {
	t.Helper()
	files, err := checklist.Write(t.TempDir())
	mustSucceed(t, err)
	var env []string // "raftcask dev" passes variables on to its nodes, but no flags
	for _, flag := range files.Flags("127.0.0.1:0") {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		env = append(env, "RAFTCASK_"+strings.ToUpper(strings.ReplaceAll(name, "-", "_"))+"="+value)
	}
	c := &checklistCluster{t: t, files: files, addrs: startCluster(t, env...)}
	leader, _ := c.findRoles()
	c.createUser(leader, checklist.CreateUser("service/*"))
	for _, p := range queuePrograms {
		c.createUser(leader, printedUser(t, p.user()))
	}
	return c
}

func (c *checklistCluster) createUser(node *goredis.Client, command []string) {
	c.t.Helper()
	var args []any
	for _, arg := range command {
		args = append(args, arg)
	}
	ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
	defer cancel()
	mustSucceed(c.t, poll(ctx, func() error { return node.Do(ctx, args...).Err() }))
}

// printedUser returns the command that creates checklist.User, but with another name, and with the
// rules that docs/queues.md adds for that name.
func printedUser(t *testing.T, name string) []string {
	t.Helper()
	page, err := os.ReadFile("../../docs/queues.md")
	mustSucceed(t, err)
	command := strings.Replace(strings.Join(checklist.CreateUser(), " "), checklist.User+" reset", name, 1)
	printed := strings.Replace(command, checklist.Password, "$(cat jobs.password)", 1)
	added := regexp.MustCompile(regexp.QuoteMeta(printed) + "(.*)").FindSubmatch(page)
	if added == nil {
		t.Fatalf("docs/queues.md lacks %s", printed)
	}
	return strings.Fields(command + string(added[1]))
}

// connect returns the operator's client of a node.
func (c *checklistCluster) connect(addr string) *goredis.Client {
	client := goredis.NewClient(&goredis.Options{Addr: addr, TLSConfig: c.files.TLS(), Password: checklist.AdminPassword})
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

func (c *checklistCluster) findRoles() (leader, follower *goredis.Client) {
	c.t.Helper()
	var clients []*goredis.Client
	for _, addr := range c.addrs {
		clients = append(clients, c.connect(addr))
	}
	return rolesOf(c.t, clients)
}

// startQueue starts a program with TLS and its user.
func (c *checklistCluster) startQueue(p queueProgram, addr string) *queueRun {
	c.t.Helper()
	r := &queueRun{queueProgram: p, t: c.t, dir: c.t.TempDir(), env: []string{
		"NODE=rediss://" + p.user() + ":" + checklist.Password + "@" + addr,
		"NODE_QUERY=?ssl_cert_reqs=required&ssl_ca_certs=" + c.files.CA,
		"REDIS_PASSWORD=" + checklist.Password,
		"REDIS_CA=" + c.files.CA,
		"SSL_CERT_FILE=" + os.DevNull, // or redis-py parses all public authorities for each connection
	}}
	r.startAt(addr)
	return r
}

// checkNothingDenied fails the test if a node has denied anything since its start. The libraries
// ignore some of these errors.
func checkNothingDenied(t *testing.T, node *goredis.Client) {
	t.Helper()
	denials, err := node.ACLLog(t.Context(), 10).Result()
	mustSucceed(t, err)
	for _, d := range denials {
		t.Errorf("%s was denied the %s %q", d.Username, d.Reason, d.Object)
	}
}

package world

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/transport"
)

// command is something that the manual lets an operator do to a running cluster. It is no fault,
// so it excuses no program.
type command struct {
	name string
	do   func(w *world) (done bool)
	// exclusive commands hold world.membership, and begin only while all nodes are ready.
	exclusive bool
}

const rollingRestart, rotation = "rolling restart or upgrade", "rotate the secret"

var commands = []command{
	{name: rollingRestart, exclusive: true, do: (*world).restartAll},
	{name: "remove a node, and add it again", exclusive: true, do: func(w *world) bool {
		m := w.anyMachine()
		return w.takeOut(m, func() { w.send(m.other(), "RAFTCASK", "REMOVE", m.name) })
	}},
	{name: "let a node leave, and add it again", exclusive: true, do: func(w *world) bool {
		m := w.anyMachine()
		return w.takeOut(m, func() { w.send(m, "RAFTCASK", "LEAVE") })
	}},
	{name: "remove a node that is down", exclusive: true, do: (*world).removeStopped},
	{name: "replace a machine", exclusive: true, do: (*world).replaceMachine},
	{name: rotation, exclusive: true, do: func(w *world) bool {
		return w.plan.secret && w.untilDone(10*time.Minute, w.anyMachine(), "RAFTCASK", "ROTATE-SECRET")
	}},
	{name: "transfer the leadership", do: (*world).transfer},
	{name: preferZone, do: (*world).prefer},
	{name: "ask for the impossible", exclusive: true, do: (*world).askImpossible},
	{name: "trace a write", do: (*world).traceWrite},
	{name: "back up", do: (*world).backUp},
	{name: "look at the cluster", do: func(w *world) bool {
		return w.send(w.anyMachine(), "RAFTCASK", []string{"STATUS", "MEMBERS", "DIGEST", "OVERVIEW"}[rand.IntN(4)])
	}},
	{name: "change a user", do: func(w *world) bool {
		return w.send(w.anyMachine(), "ACL", "SETUSER", "guest", "on", "nopass", "+get", "resetkeys", "~"+strconv.Itoa(rand.IntN(9)))
	}},
	{name: "change settings", do: (*world).changeSettings},
	{name: "pause clients", do: func(w *world) bool {
		m, pause := w.anyMachine(), upTo(5*time.Second)
		w.pausedUntil.Store(max(w.pausedUntil.Load(), time.Now().Add(pause+2*tickTime).UnixNano()))
		paused := w.send(m, "CLIENT", "PAUSE", strconv.FormatInt(pause.Milliseconds(), 10), "WRITE")
		if paused && pause > 2*time.Second {
			go w.renewDuringPause(m, pause)
		}
		return paused
	}},
	{name: "disconnect clients", do: func(w *world) bool {
		m := w.anyMachine()
		m.faultCounts.dropped.note() // a client may notice before the operator has the reply
		defer m.faultCounts.dropped.note()
		return w.send(m, "CLIENT", "KILL", "TYPE", []string{"normal", "pubsub"}[rand.IntN(2)])
	}},
	{name: "flush scripts", do: func(w *world) bool { return w.send(w.anyMachine(), "SCRIPT", "FLUSH") }},
	{name: "flush another database", do: (*world).flushOther},
	{name: "compact etcd's history", do: (*world).compact},
}

// create starts the founders, creates the cluster, and adds the other nodes.
func (w *world) create() bool {
	secret := ""
	if w.plan.checklist {
		secret = checklist.Secret
	} else if w.plan.secret {
		secret = transport.NewSecret().Text()
	}
	for _, m := range w.machines {
		m.locked(func() {
			m.settings.join, m.settings.secret = w.addrs(gossipPort)[:w.plan.voters], secret
			if m.index < w.plan.voters && !w.plan.byInit {
				m.settings.founders = w.plan.voters
			}
			if m.settings.founders == 1 {
				m.settings.join = nil
			}
		})
	}
	founders := w.machines[:w.plan.voters]
	w.startFounders(founders)
	if !w.await(comesBack, "the cluster is created", func() error { return w.ready(founders) }) {
		return false
	}
	if w.plan.voters == 1 && !w.plan.byInit && len(w.machines) > 1 && !w.growFirstNode() {
		return false
	}
	for _, m := range w.machines {
		m.giveJoin()
		m.holds.Store(0)
	}
	joined := w.await(comesBack, "all nodes have joined", func() error {
		var status cluster.ClusterStatus
		if err := w.askJSON(founders[0], &status, "RAFTCASK", "STATUS"); err != nil || status.Level < keyspace.KnownLevel-1 {
			return errors.Join(err, fmt.Errorf("the feature level is %d", status.Level))
		}
		return w.allReady()
	})
	if !joined || !w.plan.checklist {
		return joined
	}
	return w.await(comesBack, "the user of the programs is created", w.createUser)
}

// operate does one command after the other until the run ends.
func (w *world) operate() {
	for len(w.plan.commands) > 0 {
		if time.Sleep(upTo(8 * time.Second)); w.ending.Load() {
			return
		}
		c := w.plan.commands[rand.IntN(len(w.plan.commands))]
		if c.exclusive && !try(w.membership) {
			continue
		}
		if !c.exclusive || w.allReady() == nil {
			w.note("", "OPERATOR %s", c.name)
			w.causes.operating.Store(true)
			if c.do(w) {
				w.count(w.run.Commands, c.name, 1)
			}
			w.causes.operated.note()
			w.causes.operating.Store(false)
		}
		if c.exclusive {
			<-w.membership
		}
	}
}

// ask sends a command to a node, and returns the reply unless it is an error.
func (w *world) ask(m *machine, args ...string) (any, error) {
	reply, answered := w.desk.asOperator().ask(m, 10*time.Second, args...)
	if text, refused := reply.(harness.RedisError); refused || !answered {
		return nil, fmt.Errorf("%s gave no result for %q: %s", m.name, args, string(text))
	}
	return reply, nil
}

func (w *world) send(m *machine, args ...string) (done bool) {
	_, err := w.ask(m, args...)
	w.note("operator", "%s %q: %v", m.name, args, err)
	return err == nil
}

func (w *world) askJSON(m *machine, into any, args ...string) error {
	reply, err := w.ask(m, args...)
	if err != nil {
		return err
	}
	return json.Unmarshal(fmt.Append(nil, reply), into)
}

// untilDone repeats a command with AGAIN, as the command line does.
func (w *world) untilDone(limit time.Duration, m *machine, args ...string) bool {
	first := slices.Clone(args)
	return poll(limit, func() error {
		var result struct {
			Done    bool
			Message string
		}
		err := w.askJSON(m, &result, args...)
		if w.note("operator", "%s %q: %+v %v", m.name, args, result, err); err != nil {
			return err
		}
		if args = append(first, "AGAIN"); !result.Done {
			return errors.New(result.Message)
		}
		return nil
	}) == nil
}

func (w *world) allReady() error { return w.ready(w.machines) }

// ready asks /readyz of each machine.
func (w *world) ready(machines []*machine) error {
	probes := w.desk.httpTransport()
	probes.DisableKeepAlives = true
	web := http.Client{Transport: probes, Timeout: 3 * time.Second}
	for _, m := range machines {
		answer, err := web.Get(w.desk.url(m.at(httpPort)) + "/readyz")
		if err != nil {
			return err
		}
		text := make([]byte, 300)
		n, _ := answer.Body.Read(text) // only for the message
		if err := answer.Body.Close(); err != nil || answer.StatusCode != http.StatusOK {
			return fmt.Errorf("%s is not ready: %s", m.name, text[:n])
		}
	}
	return nil
}

// allNameTheLeader asks each node as a client of Sentinel does.
func (w *world) allNameTheLeader() error {
	for _, m := range w.machines {
		c := plain{net: w.desk, addr: m.sentinelAddr()}
		reply, err := c.do(5*time.Second, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
		c.close()
		named, _ := reply.([]any)
		if leader := w.leader(); leader == nil || len(named) != 2 || fmt.Sprint(named[0], ":", named[1]) != leader.at(respPort) {
			return errors.Join(fmt.Errorf("%s names %v", m.name, reply), err)
		}
	}
	return nil
}

// canLoseOne returns why the cluster could not lose another node now, or nil.
func (w *world) canLoseOne() error {
	leader := w.leader()
	if leader == nil {
		return errors.New("no node leads")
	}
	var members cluster.Members
	if err := w.askJSON(leader, &members, "RAFTCASK", "MEMBERS"); err != nil {
		return err
	}
	if members.Voters < 3 || members.CanLose == 0 {
		return errors.New(members.Summary)
	}
	return nil
}

// transfer lets the leader choose its successor, or names any node.
func (w *world) transfer() bool {
	return w.send(w.anyMachine(), []string{"RAFTCASK", "TRANSFER", w.anyMachine().name}[:2+rand.IntN(2)]...)
}

// askImpossible sends a change of the cluster that must have no effect, as after a typing error.
func (w *world) askImpossible() bool {
	name := w.anyMachine().name
	requests := [][]string{{"REMOVE", "nobody"}, {"TRANSFER", "nobody"}, {"REPLACE", "nobody", name}, {"REPLACE", name, "nobody"}, {"REPLACE", name, name}}
	args := append([]string{"RAFTCASK"}, requests[rand.IntN(len(requests))]...)
	var result cluster.AdminResult
	if w.askJSON(w.anyMachine(), &result, args...) == nil && result.Done {
		w.violate(rightAnswers, "", "%q is done: %s", args, result.Message)
	}
	return w.send(w.anyMachine(), "RAFTCASK", "INIT") // if a cluster exists, it changes nothing
}

// traceWrite does what the console does to show the way of a write.
func (w *world) traceWrite() bool {
	m := w.anyMachine()
	return w.send(m, "RAFTCASK", "TRACE", "START", "traced") && w.send(m, "SET", "traced", "1") && w.send(m, "RAFTCASK", "TRACE", "END", "traced")
}

// restartAll restarts one node at a time, with the highest feature level, and ends the upgrade.
func (w *world) restartAll() bool {
	for _, m := range w.machines {
		if poll(20*time.Second, w.allReady) != nil {
			return false
		}
		m.restartUpgraded()
	}
	if w.plan.upgrade && poll(20*time.Second, w.allReady) == nil {
		w.send(w.anyMachine(), "RAFTCASK", "FINALIZE") // after a fault, the next restart tries again
	}
	return true
}

// restartUpgraded stops the node gracefully. It starts again with the highest feature level.
func (m *machine) restartUpgraded() {
	m.w.note("", "OPERATOR restart %s", m.name)
	m.locked(func() { m.settings.maxLevel = keyspace.KnownLevel })
	if m.w.plan.voters == 1 {
		time.AfterFunc(3*time.Second, m.mark(fault{mild: true})) // nobody can stand in
	}
	if p := m.process.Load(); p != nil {
		p.stop()
	}
	time.Sleep(time.Second)
}

// takeOut lets a command remove a node. Later the node comes back with an empty directory.
func (w *world) takeOut(m *machine, remove func()) bool {
	if w.plan.voters == 1 && m == w.leader() {
		return false
	}
	m.leaving.Store(true)
	remove()
	time.Sleep(upTo(20 * time.Second))
	return w.readmit(m)
}

// removeStopped removes a node that is down. It learns of that when it comes back.
func (w *world) removeStopped() bool {
	m := w.anyMachine()
	return w.canLoseOne() == nil && w.takeOut(m, func() {
		w.samples.began.Add(1)
		defer all(m.down(false), m.mark(fault{}))()
		time.Sleep(upTo(3 * time.Second))
		w.send(m.other(), "RAFTCASK", "REMOVE", m.name)
	})
}

func (w *world) replaceMachine() bool {
	var members cluster.Members
	if w.askJSON(w.anyMachine(), &members, "RAFTCASK", "MEMBERS") != nil {
		return false
	}
	old := w.anyMachine()
	votes := slices.ContainsFunc(members.Members, func(s cluster.Status) bool { return s.ID == old.name && s.Vote == cluster.Voter })
	standby := slices.IndexFunc(members.Members, func(s cluster.Status) bool { return s.Vote == cluster.Standby })
	return votes && standby >= 0 && w.takeOut(old, func() {
		w.untilDone(20*time.Second, old.other(), "RAFTCASK", "REPLACE", old.name, members.Members[standby].ID)
	})
}

// readmit makes the machine's node a member again, whether it was removed, has lost its disk, or is
// a member still. It reports whether there was anything to do.
func (w *world) readmit(m *machine) (needed bool) {
	defer m.leaving.Store(false)
	for sure := 0; sure < 3; time.Sleep(time.Second) { // a removal may still be under way
		var members cluster.Members
		leader := w.leader()
		if leader == nil || !w.takesWrites(leader) || w.askJSON(leader, &members, "RAFTCASK", "MEMBERS") != nil ||
			!members.Writes || members.Leader != leader.name {
			continue
		}
		i := slices.IndexFunc(members.Members, func(s cluster.Status) bool { return s.ID == m.name && s.Vote != cluster.NotMember })
		var wasMember bool
		m.locked(func() { wasMember = m.voters != nil })
		switch id := m.nodeID(); {
		case i < 0 && wasMember:
			w.note("", "OPERATOR empty the directory of %s", m.name)
			m.wipe()
		case i < 0 || id == "":
		case members.Members[i].RaftID != id:
			w.note("", "OPERATOR remove the old %s", m.name)
			w.send(leader, [][]string{{"RAFTCASK", "REMOVE", m.name}, {"RAFTCASK", "REPLACE", m.name, m.name}}[rand.IntN(2)]...)
		case w.ready([]*machine{m}) == nil:
			sure++
			continue
		}
		needed, sure = true, 0
	}
	return needed
}

// takesWrites tries a write. A lost voter's limit of memory counts until its removal, so a new key
// may be refused for that long.
func (w *world) takesWrites(m *machine) bool {
	return w.send(m, "SET", "operator", "1") || w.plan.fillsMemory && w.plan.focus != broad && w.send(m, "DEL", "operator")
}

// presentSecret returns the secret that a new node needs.
func (w *world) presentSecret() (secret string) {
	for _, m := range w.machines {
		m.locked(func() {
			var ring struct{ Secrets []string }
			text, _ := vfs.ReadFile(m.disk, filepath.Join(dataDir, server.SecretFile)) // it exists only after a rotation
			if json.Unmarshal(text, &ring) == nil && !m.leaving.Load() {
				secret = ring.Secrets[0]
			} else if secret == "" {
				secret = m.settings.secret
			}
		})
	}
	return secret
}

func (w *world) flushOther() bool {
	c := plain{net: w.desk.asOperator(), addr: w.anyMachine().at(respPort)}
	defer c.close()
	fill := []string{"MSET"}
	for i := range 10 << rand.IntN(9) {
		fill = append(fill, strconv.Itoa(i), "")
	}
	for _, args := range [][]string{{"SELECT", "1"}, fill, {"FLUSHDB"}} {
		if reply, _ := c.do(10*time.Second, args...); reply != harness.SimpleString("OK") {
			return false
		}
	}
	return true
}

func (w *world) compact() bool {
	m := w.anyMachine()
	c := newEtcd(w.desk.asOperator(), m.at(etcdPort))
	defer func() { _ = c.Close() }() // no call is under way
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	got, err := c.Get(ctx, "operator")
	if err == nil {
		w.compacted.Store(true)
		_, err = c.Compact(ctx, got.Header.Revision)
	}
	if err == nil {
		_, err = c.Defragment(ctx, m.at(etcdPort))
	}
	return err == nil
}

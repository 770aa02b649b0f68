package server

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/api/etcd"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/server/accounts"
	"github.com/raftcask/raftcask/internal/sys/bytesize"
	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/vitals"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Sources says where a node's settings come from. All fields are optional.
type Sources struct {
	File, PasswordFile string
	Given              []string         // the names of the settings that are not defaults
	Ignored            []vitals.Ignored // what reading them has shown

	read certs.Fingerprint // of File, at the start
}

const (
	// settingsEvery is the time between two looks at the settings and their files.
	settingsEvery = 2 * time.Second
	// votesTime is how long the leader may take to move votes, after a node's start.
	votesTime = time.Minute
)

// settingsWatch finds the settings that stored state, a command or a lack of room overrides. It
// tells the log once, and doctor for as long as that lasts.
type settingsWatch struct {
	*Server
	users   *accounts.Given
	params  func() []describe.Param
	atStart map[string]string // the values of CONFIG GET
	found   []vitals.Ignored

	// These count the looks of lookAtReachability with and without a request of another node.
	reached, unreached int

	// Checking a password takes tens of milliseconds, so it is repeated only after a change.
	checked  [2]string // the password, and the user
	accepted bool
	waits    bool // the file was edited, and the cluster does not know that edit
}

// flagOfParam has the settings of CONFIG SET that replace a flag.
var flagOfParam = map[string]string{"maxclients": "max-clients", "maxmemory": "max-memory", "maxmemory-clients": "client-memory"}

func (s *Server) newSettingsWatch(users *accounts.Given, params func() []describe.Param) *settingsWatch {
	w := &settingsWatch{Server: s, users: users, params: params, atStart: map[string]string{}}
	for _, param := range params() {
		w.atStart[param.Name] = param.Value
	}
	w.found = slices.Clone(s.cfg.Sources.Ignored)
	w.lookAtReachability()
	s.ignored.Store(new(w.found))
	return w
}

func (w *settingsWatch) run(ctx context.Context) {
	for wait.Tick(ctx, settingsEvery) {
		before := w.found
		w.found = slices.Clone(w.cfg.Sources.Ignored)
		w.lookAtReachability()
		w.lookAtFiles()
		w.lookAtPassword(ctx)
		w.lookAtCluster(ctx)
		w.lookAtLimits()
		w.lookAtPolicy()
		for _, f := range w.found {
			if !f.Logged && !slices.Contains(before, f) {
				w.log.Warn(f.Text + ". " + f.Remedy)
			}
		}
		w.ignored.Store(new(w.found))
	}
}

func (w *settingsWatch) add(text, remedy string) {
	w.found = append(w.found, vitals.Ignored{Text: text, Remedy: remedy})
}

func (w *settingsWatch) given(flag string) bool { return slices.Contains(w.cfg.Sources.Given, flag) }

func (w *settingsWatch) lookAtFiles() {
	if from := w.cfg.Sources; certs.FingerprintOf(from.File) != from.read {
		w.add("the file of settings has changed since the node's start", `Run "raftcask serve --config `+from.File+` --check", and restart the node.`)
	}
	secret, err := w.secrets.Ignored()
	if w.secrets.Edited() {
		w.found = append(w.found, vitals.Ignored{
			Logged: true, Harmful: true, Text: "the edited secret is not in use yet, so the old one still opens the cluster",
			Remedy: `Give it to every member; the leader's log says who lacks it. Or run "raftcask cluster rotate-secret".`,
		})
	} else if secret {
		w.found = append(w.found, vitals.Ignored{
			Logged: true, Text: "the secret in the configuration is stale, and is not used",
			Remedy: `Put there what "raftcask secret --data DIR" prints, or give all members a new one.`,
		})
	}
	unused := func(what, why string) {
		w.found = append(w.found, vitals.Ignored{Logged: true, Harmful: true, Text: what + " is not used: " + why, Remedy: "Do not restart the node before this is solved."})
	}
	if err != nil {
		unused("the changed secret or certificate for nodes", err.Error())
	}
	if w.clientTLS != nil {
		if why := w.clientTLS.unused.Load(); why != nil {
			unused("the changed certificate for clients", *why)
		}
	}
}

func (w *settingsWatch) lookAtPassword(ctx context.Context) {
	if w.cfg.Password == "" || !w.users.Known() {
		return
	}
	password, source, value := w.cfg.passwordNow(), "RAFTCASK_PASSWORD", "$RAFTCASK_PASSWORD"
	if w.cfg.Sources.PasswordFile != "" {
		source, value = "--password-file", "$(cat FILE)"
	}
	users := w.users.Users()
	user := users.Find(acl.Default)
	edited := password != w.cfg.Password
	if now := [2]string{password, users.StoredDefault()}; now != w.checked {
		w.checked, w.accepted = now, !user.NoPassword() && user.Accepts(password)
		w.waits = edited && !users.WasGiven(password)
	}
	if w.waits && w.accepted {
		noting, cancel := context.WithTimeout(ctx, settingsEvery)
		err := w.users.NoteEdit(noting, password)
		cancel()
		w.waits = err != nil // the next look tries again
	}
	switch {
	case w.accepted:
	case w.waits:
		w.add("--password-file has changed since the node's start", "Restart one node to give default this password.")
	default:
		w.add(source+" is out of date: default does not have this password",
			`Correct the setting, or take it out. To go back to it, run: raftcask do ACL SETUSER default on resetpass ">`+value+`".`)
	}
}

// passwordNow returns the password that a start would get now.
func (c *Config) passwordNow() string {
	file := c.Sources.PasswordFile
	if file == "" || input.OnlyOnce(file) {
		return c.Password
	}
	now, err := input.ReadPassword(file, "")
	if err != nil || now.Flaw != nil { // the next start reports that
		return c.Password
	}
	return now.Text
}

func (w *settingsWatch) lookAtCluster(ctx context.Context) {
	own := w.node.Load().Status(ctx)
	if w.given("max-level") && own.MaxLevel > w.cfg.MaxLevel {
		w.found = append(w.found, vitals.Ignored{
			Logged: true, Text: fmt.Sprintf("--max-level %d has no effect: the node has agreed to feature level %d, and a level never falls", w.cfg.MaxLevel, own.MaxLevel),
			Remedy: `Take it out. Only "raftcask restore" of an earlier backup leads back.`,
		})
	}
	if time.Since(w.started) < votesTime {
		return
	}
	if w.cfg.NonVoter && (own.Role == cluster.RoleLeader || own.Role == cluster.RoleFollower) {
		w.add("--non-voter has no effect: the node has a vote",
			`Run "raftcask cluster remove `+own.ID+`", and start the node with an empty directory.`)
	}
	voters := 0
	for _, n := range w.view.Latest().Nodes {
		if n.Role == cluster.RoleLeader || n.Role == cluster.RoleFollower {
			voters++
		}
	}
	most := w.policy.Values().Voters
	chosen := w.given("voters") || most != w.cfg.Policy.Voters
	if own.Role == cluster.RoleLeader && chosen && voters > most+1 { // there is one more while a vote moves
		w.add(fmt.Sprintf("--voters %d takes no vote away, and more nodes vote", most),
			`Run "raftcask cluster remove" for the surplus nodes. With empty directories they come back as standbys.`)
	}
}

func (w *settingsWatch) lookAtLimits() {
	for _, param := range w.params() {
		if param.Name == "maxmemory" && w.node.Load().Group().MaxMemoryIsDefault() { // it follows the container's memory
			continue
		}
		if flag, was := flagOfParam[param.Name], w.atStart[param.Name]; flag != "" && param.Value != was {
			w.add(fmt.Sprintf("CONFIG SET %s %s overrides --%s until the node stops", param.Name, param.Value, flag),
				fmt.Sprintf("To keep the value, put it into the settings. To undo it, send the node CONFIG SET %s %s.", param.Name, was))
		}
	}
	for _, flag := range w.lowered {
		if w.given(flag) {
			w.add("--"+flag+" is lowered, because the volume is small", "Enlarge the volume, or set --segment-bytes and --snapshot-bytes to other values than their defaults.")
		}
	}
}

func (w *settingsWatch) lookAtPolicy() {
	for _, d := range w.policy.Differences() {
		if d.OnlyHere {
			w.add(fmt.Sprintf("CONFIG SET has changed %s to %s only at this node, because the cluster stores settings from feature level 8 on", d.Name, d.Value),
				`Run "raftcask cluster finalize" before the node stops, or send the command to each node.`)
		} else {
			w.add(fmt.Sprintf("--%s %q has no effect: a later change has given the cluster %q", d.Name, d.Flag, d.Value),
				fmt.Sprintf("Correct the setting, or take it out. To go back to it, run: raftcask do CONFIG SET %s '%s'.", d.Name, d.Flag))
		}
	}
	wanted, most := w.policy.Values().EtcdRequestBytes, w.cfg.Engine.MaxValueBytes-recordRoom
	if w.etcd.port != nil && wanted != etcd.DefaultMaxRequestBytes && wanted > most {
		w.add("--etcd-max-request-bytes is lowered to "+bytesize.Human(int64(most)), "Raise --max-value-bytes on all nodes.")
	}
}

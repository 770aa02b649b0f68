package main

// This file follows the manual's steps for adding TLS to a running cluster, and for a new
// authority.

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const hardeningPage = "hardening.md"

// addTLS ends with the checklist's cluster, and with running clients that use TLS.
func (d *drill) addTLS(ctx context.Context, plain, secure *generation) error {
	optional, err := d.optionalFlags()
	if err != nil {
		return err
	}
	for _, n := range d.cluster.Nodes {
		n.SetTLS(nil)
		if err := d.restart(ctx, n); err != nil {
			return err
		}
	}
	if err := d.startClients(ctx, plain); err != nil {
		return fmt.Errorf("start the clients without TLS: %w", err)
	}
	if err := d.restartAll(ctx, "optional TLS", optional, plain); err != nil {
		return err
	}
	if err := d.startClients(ctx, secure); err != nil {
		return fmt.Errorf("start the clients with TLS: %w", err)
	}
	var connected []string
	for _, port := range []string{"Redis", "Sentinel", "HTTP", "etcd"} {
		connected = append(connected, fmt.Sprintf("%s (%s port, connected)", applicationHost.IP(), port))
	}
	if err := d.awaitDoctor(ctx, true, append(connected, balancerHost.IP()+" (HTTP port, ")...); err != nil {
		return err
	}
	if err := d.stopClients(plain); err != nil {
		return err
	}
	if err := d.awaitDoctor(ctx, false, "connected)"); err != nil {
		return err
	}
	required := slices.DeleteFunc(optional, func(flag string) bool { return strings.HasPrefix(flag, "--tls-optional") })
	if err := d.restartAll(ctx, "required TLS", required, secure); err != nil {
		return err
	}
	return d.awaitDoctor(ctx, false, "--tls-optional")
}

// optionalFlags turns the manual's settings into flags.
func (d *drill) optionalFlags() (flags []string, _ error) {
	section, err := d.manual.section(hardeningPage, "TLS")
	if err != nil {
		return nil, err
	}
	_, rest, _ := strings.Cut(section, "```yaml\n")
	settings, _, _ := strings.Cut(rest, "```")
	files := d.cluster.Files()
	asFlag := strings.NewReplacer(": ", "=", "/etc/raftcask/tls.crt", files.Cert, "/etc/raftcask/tls.key", files.Key)
	for line := range strings.Lines(strings.TrimSpace(settings)) {
		flags = append(flags, "--"+asFlag.Replace(strings.TrimSpace(line)))
	}
	return flags, nil
}

// restartAll is a rolling restart. Each node leads after its restart, and new clients start then.
func (d *drill) restartAll(ctx context.Context, step string, flags []string, g *generation) error {
	for _, n := range d.cluster.Nodes {
		fmt.Fprintf(d.progress, "%s %s: %s\n", time.Now().Format(time.TimeOnly), step, n.ID)
		if err := d.restartWith(ctx, n, flags, g); err != nil {
			return fmt.Errorf("%s, %s: %w", step, n.ID, err)
		}
	}
	var err error
	for _, a := range d.applications {
		err = errors.Join(err, a.recordPause(step))
		if a.role == writer {
			err = errors.Join(err, d.checkFailures(a))
		}
	}
	return err
}

// aboutSecurity matches the errors of a client that a port has refused.
var aboutSecurity = regexp.MustCompile(`(?i)tls|ssl|handshake|certificate|auth`)

// checkFailures allows only what any restart causes: a library that repeats no write reports once
// that its connection was closed.
func (d *drill) checkFailures(a *application) error {
	lines, err := a.failures()
	for _, line := range lines {
		fmt.Fprintf(d.progress, "  %s: %s", a.name, line)
	}
	if len(lines) > len(d.cluster.Nodes) || slices.ContainsFunc(lines, aboutSecurity.MatchString) {
		return fmt.Errorf("%s has failed: %q", a.name, lines)
	}
	return err
}

func (d *drill) restartWith(ctx context.Context, n *testbed.Node, flags []string, g *generation) error {
	n.SetTLS(flags)
	if err := d.restart(ctx, n); err != nil {
		return err
	}
	if err := d.makeLeader(ctx, n); err != nil {
		return err
	}
	return d.tryNewClients(ctx, g)
}

// tryNewClients starts a writer for each recipe, whose first request must succeed.
func (d *drill) tryNewClients(ctx context.Context, g *generation) (err error) {
	var fresh []*application
	defer func() {
		for _, a := range fresh {
			_ = a.process.Kill() // it is a child of this process
		}
	}()
	for _, r := range recipes {
		a, err := d.startApplication(g, r, writer, copies)
		if err != nil {
			return err
		}
		fresh = append(fresh, a)
	}
	for _, a := range fresh {
		err = errors.Join(err, rig.Until(ctx, maxPause, func() error { return a.checkSuccess(time.Time{}) }), a.checkNoFailure())
	}
	return err
}

// awaitDoctor waits until doctor says all of the texts, or none of them.
func (d *drill) awaitDoctor(ctx context.Context, says bool, texts ...string) error {
	files := d.cluster.Files()
	return rig.Until(ctx, stepTimeout, func() error {
		out, _ := d.network.Command(applicationHost, d.bin, "doctor", "--output=json", // it fails if it has a finding
			"--addr="+d.cluster.Leader.RespAddr, "--tls-ca="+files.CA, "--password-file="+files.AdminPassword).CombinedOutput()
		wrong := slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(string(out), text) != says })
		if wrong || !strings.Contains(string(out), `"security"`) {
			return fmt.Errorf("doctor must say %q: %t; it says %s", texts, says, out)
		}
		return nil
	})
}

// changeAuthority must be the last step, because the drill's own connections trust only the old
// one.
func (d *drill) changeAuthority(ctx context.Context, g *generation) error {
	dir := filepath.Join(d.dir, "new-authority")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	var hosts []string
	for h := range netns.Host(netns.Hosts) {
		hosts = append(hosts, h.IP())
	}
	next, err := checklist.Write(dir, hosts...)
	if err != nil {
		return err
	}
	files := d.cluster.Files()
	for _, step := range []struct {
		name     string
		contents map[string][]string
	}{
		{"both authorities", map[string][]string{files.CA: {files.CA, next.CA}}},
		{"new certificates", map[string][]string{files.Cert: {next.Cert}, files.Key: {next.Key}}},
		{"only the new authority", map[string][]string{files.CA: {next.CA}}},
	} {
		fmt.Fprintf(d.progress, "%s %s\n", time.Now().Format(time.TimeOnly), step.name)
		for path, parts := range step.contents {
			err = errors.Join(err, concatenate(path, parts))
		}
		if err := errors.Join(err, d.tryNewClients(ctx, g), d.awaitClients(ctx, 0)); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	return nil
}

// concatenate replaces a file in one step.
func concatenate(path string, parts []string) error {
	var all []byte
	for _, part := range parts {
		text, err := os.ReadFile(part)
		if err != nil {
			return err
		}
		all = append(all, text...)
	}
	if err := os.WriteFile(path+".new", all, 0o600); err != nil {
		return err
	}
	return os.Rename(path+".new", path)
}

package ownhost

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// LookupTimeout is how long a start waits for one answer of the name server.
const LookupTimeout = time.Second

const recordFile = "address.json"

// record is the content of recordFile.
type record struct {
	Host      netip.Addr `json:"host"`
	Interface string     `json:"interface"`
	Reached   bool       `json:"reached"` // another node has connected while Host was advertised
	// Awaited worked before Host, and its interface was missing at a start. The node returns to it.
	Awaited netip.Addr `json:"awaited,omitzero"`
}

// Gather reads the machine's addresses and routes, and the data directory, which need not exist. It
// sends nothing to other nodes.
func Gather(ctx context.Context, fs vfs.FS, dir string, join []string) (f Facts, err error) {
	if f.own, err = machine.Addresses(); err != nil {
		return f, fmt.Errorf("find an address of this machine to advertise: %w", err)
	}
	type member struct { // a part of gossip.Member
		PeerAddr   string `json:"p"`
		GossipAddr string `json:"g"`
	}
	var members []string
	for _, m := range readHint[[]member](fs, dir, datadir.PeersFile) {
		members = append(members, cmp.Or(m.GossipAddr, m.PeerAddr)) // gossip's needs no name server
	}
	f.last, f.knowsMembers = readHint[record](fs, dir, recordFile), len(members) > 0
	f.seeds, f.seedErr = f.routesTo(ctx, join)
	f.members, _ = f.routesTo(ctx, members) // their addresses may be outdated
	return f, nil
}

// readHint returns the zero value if the file is missing or damaged.
func readHint[T any](fs vfs.FS, dir, name string) T {
	var hint, none T
	data, err := vfs.ReadFile(fs, filepath.Join(dir, name))
	if err == nil {
		err = json.Unmarshal(data, &hint)
	}
	if err != nil {
		return none
	}
	return hint
}

// routesTo returns the routes that exist, and an error if one does not.
func (f Facts) routesTo(ctx context.Context, nodes []string) ([]route, error) {
	routes, errs := make([]route, len(nodes)), make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { routes[i], errs[i] = f.routeTo(ctx, node) })
	}
	asking.Wait()
	return slices.DeleteFunc(routes, func(r route) bool { return !r.from.Addr().IsGlobalUnicast() }), cmp.Or(errs...)
}

func (f Facts) routeTo(ctx context.Context, node string) (route, error) {
	conn, err := (&net.Dialer{Timeout: LookupTimeout}).DialContext(ctx, "udp", node) // chooses a route
	if err != nil {
		return route{}, err
	}
	local, _ := netip.ParseAddrPort(conn.LocalAddr().String()) // package net wrote both
	remote, _ := netip.ParseAddrPort(conn.RemoteAddr().String())
	from, _ := f.find(local.Addr().Unmap())
	return route{from, remote.Addr().Unmap()}, conn.Close()
}

// NoteUnreached notes that running nodes do not reach this one. After the next Save, a restart also
// corrects the guess of an earlier release.
func (c *Choice) NoteUnreached() { c.inherited = false }

// Save keeps the choice for the next start, and writes only what is new. A choice replaces an earlier
// one only when another node has reached this one.
func (c *Choice) Save(fs vfs.FS, dir string, reached bool) error {
	next := record{c.Host, c.device, reached, c.awaited}
	mayReplace := reached || (c.last == record{} && !c.inherited)
	if next == c.last || !mayReplace || !c.Host.IsGlobalUnicast() {
		return nil
	}
	data, err := json.Marshal(next)
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(fs, dir, recordFile, data); err != nil {
		return err
	}
	c.last = next
	return nil
}

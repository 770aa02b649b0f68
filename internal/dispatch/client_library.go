package dispatch

// This file keeps track of the clients whose library is known to hang, for "raftcask doctor".

import (
	"cmp"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// maxHangingVersions limits what a node reports.
const maxHangingVersions = 8

// SetLibrary notes what the client has reported in CLIENT SETINFO.
func (c *Client) SetLibrary(name, version string) {
	hangs := joblib.IsHangingRedisPy(name, version)
	c.d.mu.Lock()
	defer c.d.mu.Unlock()
	if hangs {
		c.d.hanging[c] = version
	} else {
		delete(c.d.hanging, c)
	}
}

// HangingLibraries returns those of the connected clients.
func (d *Dispatcher) HangingLibraries() []vitals.Library {
	found := map[string]vitals.Library{}
	d.mu.Lock()
	for c, version := range d.hanging {
		l, seen := found[version]
		if !seen {
			l = vitals.Library{Name: joblib.RedisPy, Version: version, Example: c.from.Addr.String()}
		}
		l.Connections++
		found[version] = l
	}
	d.mu.Unlock()
	all := slices.SortedFunc(maps.Values(found), func(a, b vitals.Library) int { return cmp.Compare(a.Version, b.Version) })
	return all[:min(len(all), maxHangingVersions)]
}

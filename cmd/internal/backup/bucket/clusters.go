package bucket

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// DefaultKeep is the retention of a cluster that was never given one.
const DefaultKeep = 7 * 24 * time.Hour

// marker is the content of the prefix's raftcask.json.
type marker struct {
	Format   int      `json:"format"`
	Clusters []string `json:"clusters"`
	// LockOf is the cluster whose lock is the prefix's raftcask.lock, and that Encrypted and Keep
	// describe. Release 0.8 knows no other lock. It drops this field, and puts its cluster last.
	LockOf    string        `json:"lock_of,omitempty"`
	Encrypted bool          `json:"encrypted"`
	Keep      time.Duration `json:"keep_ns,omitempty"`
}

var errMarker = errors.New("is damaged, or from a later version")

// readMarker returns the zero marker if there is none.
func readMarker(ctx context.Context, source Source) (m marker, err error) {
	text, err := source.Get(ctx, markerName)
	if errors.Is(err, s3.ErrNotFound) {
		return m, nil
	}
	if err != nil {
		return m, err
	}
	if json.Unmarshal(text, &m) != nil || m.Format != format || slices.ContainsFunc(m.Clusters, func(id string) bool { return !IsClusterID(id) }) {
		return m, fmt.Errorf("%s %w; to restore, add the cluster's id to the address", source.Address(markerName), errMarker)
	}
	if n := len(m.Clusters); n > 0 {
		m.LockOf = cmp.Or(m.LockOf, m.Clusters[n-1])
	}
	return m, nil
}

// IsClusterID reports whether text has the form of a cluster's id.
func IsClusterID(text string) bool { return clusterID.MatchString(text) }

// record is the content of a cluster's own raftcask.json. No other cluster writes it.
type record struct {
	Format    int           `json:"format"`
	Encrypted bool          `json:"encrypted"` // once true, it stays so
	Keep      time.Duration `json:"keep_ns,omitempty"`
	// Since is the time of the first backup in Unix ms, or 0 if release 0.8 made that. After has the
	// clusters that the prefix stood for until then.
	Since int64    `json:"since_ms,omitempty"`
	After []string `json:"after,omitempty"`
	// Seen has the other clusters, so that readers find them if the marker is lost.
	Seen map[string]Point `json:"seen,omitempty"`
	// Of all records, the one with the highest Claim says which clusters are only Copies.
	Claim  int      `json:"claim,omitempty"`
	Copies []string `json:"copies,omitempty"`
	// Claimed says that the last run had --owner.
	Claimed bool `json:"claimed,omitempty"`
}

// Point is the last entry and the latest time in a cluster's backups.
type Point struct {
	Index  uint64 `json:"index"`
	Millis int64  `json:"time_ms"`
}

func (p Point) max(q Point) Point { return Point{max(p.Index, q.Index), max(p.Millis, q.Millis)} }

// Cluster describes the backups of one cluster.
type Cluster struct {
	place
	ID    string
	Bases []Base // oldest first
	End   Point  // the log counts only after FindEnd

	record record
	damage error // why record has only defaults, though the object exists
}

// readCluster lists a cluster's whole copies, and reads its record.
func readCluster(ctx context.Context, p place, id string, m marker) (_ *Cluster, err error) {
	c := &Cluster{place: p, ID: id}
	if c.Bases, err = p.bases(ctx); err != nil {
		return nil, err
	}
	for _, b := range c.Bases {
		c.End = c.End.max(Point{b.Index, b.Millis})
	}
	text, err := p.source.Get(ctx, p.dir+markerName)
	switch {
	case err == nil && json.Unmarshal(text, &c.record) == nil && c.record.Format == format:
		return c, nil
	case err == nil, errors.Is(err, s3.ErrArchived):
		c.damage = fmt.Errorf("%s is damaged or archived, so the retention is not known: give --keep", p.source.Address(p.dir+markerName))
	case !errors.Is(err, s3.ErrNotFound):
		return nil, err
	}
	c.record = record{Keep: max(m.Keep, DefaultKeep)} // a short retention may be that of a copy
	if id == m.LockOf {
		c.record = record{Keep: m.Keep, Encrypted: m.Encrypted}
	}
	return c, nil
}

// FindEnd moves End to the end of the log.
func (c *Cluster) FindEnd(ctx context.Context) error {
	return c.logs(ctx, c.End.Index, func(l Log) bool {
		c.End = c.End.max(Point{l.Last, l.Millis})
		return true
	})
}

// Keep returns the cluster's retention.
func (c *Cluster) Keep() time.Duration { return cmp.Or(c.record.Keep, DefaultKeep) }

// HasBegun reports whether the cluster's place has its record.
func (c *Cluster) HasBegun() bool { return c.record.Format != 0 }

// Origin says where the cluster came from, as far as the bucket shows that.
func (c *Cluster) Origin() string {
	switch {
	case c.End.Index < keyspace.SkippedIndexes:
		return "an original cluster"
	case len(c.record.After) == 0:
		return "a restored or recovered cluster"
	}
	return fmt.Sprintf("a restored or recovered cluster that came after %s at %s", strings.Join(c.record.After, " and "), timeOf(c.record.Since))
}

func timeOf(millis int64) string { return time.UnixMilli(millis).UTC().Format(time.RFC3339) }

// Prefix has the clusters below an address.
type Prefix struct {
	All []*Cluster
	// Line has the clusters that the address stands for, the latest first: those that have a whole
	// copy, and that no owner has declared to be copies.
	Line []*Cluster
}

// readPrefix reads the clusters in a marker.
func readPrefix(ctx context.Context, source Source, m marker) (*Prefix, error) {
	var all []*Cluster
	for ids := slices.Clone(m.Clusters); len(all) < len(ids); {
		id := ids[len(all)]
		c, err := readCluster(ctx, place{source, id + "/"}, id, m)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
		for _, other := range slices.Sorted(maps.Keys(c.record.Seen)) { // the marker may have been lost
			if IsClusterID(other) && !slices.Contains(ids, other) {
				ids = append(ids, other)
			}
		}
	}
	return resolveOwner(all), nil
}

// resolveOwner decides which clusters an address stands for.
func resolveOwner(all []*Cluster) *Prefix {
	var owner record
	for _, c := range all {
		if len(c.Bases) > 0 && c.record.Claim > owner.Claim {
			owner = c.record
		}
	}
	p := &Prefix{All: all}
	for _, c := range slices.Backward(all) {
		if len(c.Bases) > 0 && !slices.Contains(owner.Copies, c.ID) {
			p.Line = append(p.Line, c)
		}
	}
	return p
}

// ambiguity returns the refusal of an address that stands for several clusters, or nil.
func (p *Prefix) ambiguity() error {
	if len(p.Line) < 2 {
		return nil
	}
	var folders []string
	for _, c := range p.Line {
		folders = append(folders, fmt.Sprintf("%s (%s, last whole copy at %s)", c.Address(), c.Origin(), timeOf(c.Bases[len(c.Bases)-1].Millis)))
	}
	return fmt.Errorf(`%w, so a restore needs the address of one folder: %s; "raftcask backup --owner CLUSTER-ID", run for that cluster, settles whose prefix it is`,
		ErrAmbiguous, strings.Join(folders, ", or "))
}

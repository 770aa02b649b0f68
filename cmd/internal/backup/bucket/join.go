package bucket

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// ErrOtherCluster means that the bucket holds the backups of an unrelated cluster.
var ErrOtherCluster = errors.New("it holds the backup of another cluster")

// Join locks the place of a cluster whose log has reached the entry applied. Besides the first
// cluster, only restored and recovered ones get a place. Otherwise a cluster that has lost its data
// and begun anew would supply the latest backup.
func (w *Writer) Join(ctx context.Context, cluster string, applied uint64) error {
	if !IsClusterID(cluster) {
		return fmt.Errorf("%.80q is not the id of a cluster", cluster)
	}
	if w.lock != nil && w.cluster == cluster {
		return nil
	}
	if w.lock != nil {
		return fmt.Errorf("%w, %q: the addresses lead to different clusters", ErrOtherCluster, w.cluster)
	}
	w.cluster, w.dir = cluster, cluster+"/"
	p, own, err := w.look(ctx)
	if err != nil {
		return err
	}
	if len(own.Bases) == 0 && own.record.Format == 0 && len(p.Line) > 0 && applied < keyspace.SkippedIndexes {
		return fmt.Errorf("%w, %q, and this one was not restored: back up to another prefix", ErrOtherCluster, p.Line[0].ID)
	}
	dir := w.lockDir()
	lock, err := w.store.Lock(ctx, dir)
	if err != nil {
		return err
	}
	w.lock = lock
	if p, own, err = w.look(ctx); err != nil { // the last holder may have written meanwhile
		return err
	}
	if dir != w.lockDir() {
		return fmt.Errorf("%w, and has just begun: try again", s3.ErrLocked)
	}
	if err := w.adopt(ctx, p, own); err != nil {
		return err
	}
	return w.enroll(ctx, p, own)
}

// lockDir returns the folder of the cluster's lock.
func (w *Writer) lockDir() string {
	if cmp.Or(w.marker.LockOf, w.cluster) == w.cluster {
		return ""
	}
	return w.dir
}

// look reads the marker and all clusters, including that of the Writer.
func (w *Writer) look(ctx context.Context) (p *Prefix, own *Cluster, err error) {
	if w.marker, err = readMarker(ctx, w.store); err != nil {
		return nil, nil, err
	}
	m := w.marker
	m.Clusters = including(m.Clusters, w.cluster)
	if p, err = readPrefix(ctx, w.store, m); err != nil {
		return nil, nil, err
	}
	return p, p.All[slices.Index(m.Clusters, w.cluster)], nil
}

func including(ids []string, id string) []string {
	if slices.Contains(ids, id) {
		return ids
	}
	return append(slices.Clip(ids), id)
}

// adopt takes over what the cluster's place has. It refuses to go on without encryption where that
// was used.
func (w *Writer) adopt(ctx context.Context, p *Prefix, own *Cluster) error {
	if own.damage != nil && w.options.Keep == 0 {
		return own.damage
	}
	w.bases, w.record = own.Bases, own.record
	if n := len(w.bases); n > 0 {
		x, err := w.readIndex(ctx, w.bases[n-1])
		if err != nil && !errors.Is(err, ErrDamaged) { // the next base makes up for a damaged one
			return err
		}
		w.lastKeys = x.Keys
	} else if w.record.Format == 0 {
		w.inherit(p.Line)
	}
	encrypts := w.to.Fingerprint() != ""
	if (w.record.Encrypted || w.lastKeys != "") && !encrypts {
		return errors.New("the backup there is encrypted, and is never continued without encryption: give --encrypt-to")
	}
	w.record.Format, w.record.Encrypted, w.record.Keep = format, encrypts, cmp.Or(w.options.Keep, w.record.Keep)
	if owner := w.options.Owner; owner != "" && owner != w.cluster {
		w.options.Say("warning: --owner has no effect, because it names %s, and this is cluster %s", owner, w.cluster)
	}
	return nil
}

// inherit gives a new cluster the retention and the demand for encryption of those before it.
func (w *Writer) inherit(before []*Cluster) {
	r := &w.record
	r.Since = time.Now().UnixMilli()
	if len(before) == 0 {
		r.Keep, r.Encrypted = w.marker.Keep, w.marker.Encrypted
		return
	}
	r.Keep, r.Encrypted = 0, w.marker.Encrypted
	for _, c := range before {
		r.After, r.Keep = append(r.After, c.ID), max(r.Keep, c.Keep())
	}
	if slices.ContainsFunc(before, func(c *Cluster) bool { return c.record.Encrypted }) {
		r.Encrypted = true
	}
}

// enroll writes the record of the cluster, with its claim.
func (w *Writer) enroll(ctx context.Context, p *Prefix, own *Cluster) error {
	r := &w.record
	if r.Seen == nil {
		r.Seen = map[string]Point{}
	}
	var others []string
	highest := 0
	for _, c := range p.All {
		if c == own {
			continue
		}
		others, highest = append(others, c.ID), max(highest, c.record.Claim)
		if _, seen := r.Seen[c.ID]; !seen && len(c.Bases) > 0 {
			r.Seen[c.ID] = c.End
		}
	}
	// A flag that has stayed in the settings claims nothing new: a later cluster may be the successor.
	claims := w.options.Owner == w.cluster
	if claims && !r.Claimed {
		r.Claim, r.Copies = highest+1, others
	}
	r.Claimed = claims
	recordLost := own.record.Format == 0
	own.record = *r
	p = resolveOwner(p.All)
	if err := w.save(ctx, recordLost); err != nil {
		return err
	}
	w.warn(p, own)
	return nil
}

// save writes the record and the marker. It also renews them, so that no lifecycle rule finds them
// old. The marker has no lock: if two new clusters write it at once, the loser adds itself again
// after its whole copy.
func (w *Writer) save(ctx context.Context, recordLost bool) error {
	text, _ := json.Marshal(w.record) // these types always encode
	if !recordLost && bytes.Equal(text, w.saved) && time.Since(w.savedAt) < time.Hour && slices.Contains(w.marker.Clusters, w.cluster) {
		return nil
	}
	if _, err := w.store.Put(ctx, w.dir+markerName, append(text, '\n')); err != nil {
		return err
	}
	w.saved, w.savedAt = text, time.Now()
	m, err := readMarker(ctx, w.store)
	if err != nil {
		return err
	}
	m.Format, m.Clusters, m.LockOf = format, including(m.Clusters, w.cluster), cmp.Or(m.LockOf, w.cluster)
	if m.LockOf == w.cluster {
		m.Encrypted, m.Keep = w.record.Encrypted, w.record.Keep
	}
	text, _ = json.Marshal(m)
	_, err = w.store.Put(ctx, markerName, append(text, '\n'))
	return err
}

// warn says so, once, if a restore of the prefix will not take this cluster.
func (w *Writer) warn(p *Prefix, own *Cluster) {
	var kind, text string
	switch first := len(own.Bases) == 0; {
	case len(p.Line) == 0, first && w.record.Claimed:
	case len(p.Line) > 1:
		kind, text = "ambiguous", p.ambiguity().Error()
	case first:
		kind, text = "first", fmt.Sprintf("the prefix also has the backups of cluster %s, so a restore needs the address of one folder; "+
			"if this cluster is its successor, back up once with --owner %s; if it is only a copy, delete %s, and back up to another prefix", p.Line[0].ID, w.cluster, w.Address())
	case !slices.Contains(p.Line, own):
		kind, text = "copy", fmt.Sprintf("the prefix belongs to cluster %s, so only the address %s restores this cluster", p.Line[0].ID, w.Address())
	}
	if w.record.Claimed {
		text += "; to claim the prefix again, back up once without --owner, and then with it"
	}
	if kind != "" && kind != w.warned {
		w.options.Say("warning: %s", text)
	}
	w.warned = kind
}

package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
)

// restoreBucket restores from a bucket, or from its copy on a disk.
func restoreBucket(cmd *cobra.Command, src origin, dir, id string, until target) (*datadir.Recovery, error) {
	ctx, stderr := cmd.Context(), cmd.ErrOrStderr()
	p, err := src.readPrefix(cmd)
	if err != nil {
		return nil, err
	}
	c := p.Line[0]
	if until.number != 0 {
		if err := c.FindEnd(ctx); err != nil {
			return nil, err
		}
	}
	if until, err = momentIn(p, until); err != nil {
		return nil, err
	}
	r := c.Reader(src.identities)
	cli.Say(stderr, "restoring cluster %s, %s; its backup is %s", c.ID, c.Origin(), encryption(r.Encrypted(ctx)))
	if others := otherFolders(p, c); len(others) > 0 {
		cli.Say(stderr, "the bucket also has %s", strings.Join(others, ", "))
	}
	return restoreCluster(cmd, r, dir, id, until)
}

// momentIn decides whether a number is a revision. It refuses a moment that only another cluster
// than the prefix's owner has.
func momentIn(p *bucket.Prefix, until target) (target, error) {
	owner := p.Line[0]
	hasRevision := func(c *bucket.Cluster) bool {
		return len(c.Bases) > 0 && c.Bases[0].Index <= until.index && until.index <= c.End.Index
	}
	if hasRevision(owner) {
		return target{index: until.index, millis: latest.millis}, nil
	}
	i := slices.IndexFunc(p.All, hasRevision)
	if i < 0 {
		until = until.within(outline(owner))
	}
	if i < 0 && until.index == latest.index && until.millis < owner.Bases[0].Millis {
		i = slices.IndexFunc(p.All, func(c *bucket.Cluster) bool {
			return len(c.Bases) > 0 && c.Bases[0].Millis <= until.millis && until.millis <= c.End.Millis
		})
	}
	if i >= 0 {
		return until, fmt.Errorf("--until selects cluster %s, but the prefix belongs to cluster %s, with backups up to %s: "+
			"leave --until out if it stems from an earlier restore, and otherwise restore from %s", p.All[i].ID, owner.ID, formatTime(owner.End.Millis), p.All[i].Address())
	}
	return until, nil
}

// outline returns a backup with a cluster's bases and the end of its log, and no files.
func outline(c *bucket.Cluster) *continuous {
	return &continuous{bases: basesOf(c.Bases), logs: []logFile{{first: c.End.Index}}}
}

// otherFolders returns the addresses of all other clusters that can be restored.
func otherFolders(p *bucket.Prefix, chosen *bucket.Cluster) (addresses []string) {
	for _, c := range slices.Backward(p.All) {
		if c != chosen && len(c.Bases) > 0 {
			addresses = append(addresses, c.Address())
		}
	}
	return addresses
}

// restoreCluster goes back from a damaged base to an earlier one, if the log leads on from there.
func restoreCluster(cmd *cobra.Command, r *bucket.Reader, dir, id string, until target) (*datadir.Recovery, error) {
	ctx, stderr, all := cmd.Context(), cmd.ErrOrStderr(), outline(r.Cluster)
	var damage error // of the first base that was tried
	for {
		i := all.baseFor(until)
		if i < 0 {
			return nil, cmp.Or(damage, all.beginsLater())
		}
		b := r.Bases[i]
		if err := r.ListLogs(ctx, b.Index, func(l bucket.Log) bool { return l.First > b.Index && until.endsIn(l) }); err != nil {
			return nil, err
		}
		if damage != nil && len(r.Logs) == 0 {
			return nil, damage
		}
		if damage != nil {
			cli.Say(stderr, "a whole copy is damaged, so the one before it is tried")
		}
		m := newMount(ctx, r, 0)
		m.backup.damaged = all.damaged
		var recovery *datadir.Recovery
		err := m.foresee(ctx, b, until)
		if err == nil {
			progress := showDownloads(stderr, r)
			recovery, err = m.backup.restore(m.context(), dir, id, until, progress.Say)
			progress.Stop()
		}
		if err = m.close(err); err == nil {
			return recovery, nil
		}
		if !errors.Is(m.failed, bucket.ErrDamaged) {
			return nil, errors.Join(damage, err)
		}
		if pruned := r.Refresh(ctx); pruned {
			all, damage = outline(r.Cluster), nil
			continue
		}
		all.damaged = append(all.damaged, all.bases[i])
		damage = cmp.Or(damage, fmt.Errorf(`%w; "raftcask inspect %s" shows the moments that --until can restore`, err, paths.ShellWord(r.Address())))
	}
}

// endsIn reports whether a replay needs no object after l.
func (t target) endsIn(l bucket.Log) bool { return l.Last >= t.index || l.Millis >= t.millis }

// foresee returns the refusals that the listings predict, so that nobody waits for a download first.
func (m *mount) foresee(ctx context.Context, b bucket.Base, until target) error {
	if err := m.note(m.reader.ExpectBase(ctx, b)); err != nil {
		return err
	}
	r := m.backup.replayFrom(ctx, base{b.Index, b.Millis}, until)
	if r.needsNoLog() {
		return nil
	}
	advice := func() string {
		return fmt.Sprintf(`it reaches revision %d at %s, and "raftcask inspect %s" shows the moments for --until, and the flushes before them`,
			r.index, formatTime(r.millis), paths.ShellWord(m.backup.dir))
	}
	var needed []bucket.Log
	for _, l := range m.reader.Logs {
		if l.Last <= r.index || r.arrived {
			continue
		}
		if l.First > r.index+1 {
			return r.lacks(l.First, advice)
		}
		needed = append(needed, l)
		r.index, r.millis, r.arrived = l.Last, max(r.millis, l.Millis), until.endsIn(l)
	}
	if err := r.checkEnd(advice); err != nil && !r.arrived {
		return err
	}
	err := m.reader.ExpectLogs(ctx, needed)
	if isDamage(err) {
		return fmt.Errorf(`%w; "raftcask inspect %s" shows the moments that --until can restore`, err, paths.ShellWord(m.backup.dir))
	}
	return err
}

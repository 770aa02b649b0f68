package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
)

// maxInspections limits how often pruning makes an inspection begin again.
const maxInspections = 10

// besidePruning repeats an inspection that has missed something while a backup pruned. refresh
// lists the backup again, and reports whether its oldest whole copy has gone.
func besidePruning(inspect func() (contents, error), refresh func() bool) (contents, error) {
	for range maxInspections {
		c, err := inspect()
		if err == nil && len(c.Damage) == 0 {
			return c, nil
		}
		if pruned := refresh(); !pruned {
			return c, err
		}
	}
	return contents{}, errors.New("backups prune it faster than it can be read: give --since, or raise their --keep")
}

func inspectDirectory(ctx context.Context, dir string, since *target) (contents, error) {
	on := cli.ComputerOf(ctx)
	h, err := readContinuous(on, dir)
	if err != nil {
		return contents{}, err
	}
	return besidePruning(func() (contents, error) {
		if since != nil && len(h.bases) > 0 {
			return h.surveySince(ctx, since.within(h), h.scan)
		}
		return h.surveyAll(ctx)
	}, func() bool {
		before := h.bases
		h, err = readContinuous(on, dir)
		return err == nil && len(before) > 0 && !slices.Contains(h.bases, before[0])
	})
}

// surveyAll verifies the bases too, and lists only the moments of those without damage.
func (h *continuous) surveyAll(ctx context.Context) (c contents, err error) {
	var report engine.VerifyReport
	if len(h.bases) > 0 {
		if report, err = engine.Verify(ctx, h.dir, quiet(ctx)); err != nil {
			return c, err
		}
	}
	whole := *h
	whole.bases = slices.DeleteFunc(slices.Clone(h.bases), func(b base) bool {
		return slices.ContainsFunc(report.Damage, func(d engine.Damage) bool { return strings.HasPrefix(d.File, h.path(b.name())) })
	})
	if c, err = whole.survey(ctx, h.scan); err != nil {
		return c, err
	}
	c.Copies = len(h.bases)
	for _, damage := range report.Damage {
		c.Damage = append(c.Damage, fmt.Sprint(damage))
	}
	if len(h.bases) == 0 {
		c.Damage = append(c.Damage, "its first whole copy is not complete")
	}
	err = c.countGenerations(ctx, &whole)
	return c, err
}

// surveySince is survey from the last base before a moment on, with the flushes from that moment on.
func (h *continuous) surveySince(ctx context.Context, since target, scan func(logFile, func(entrylog.Record) error) (int64, error)) (contents, error) {
	part := *h
	part.bases = h.bases[max(h.baseFor(since), 0):]
	for len(part.logs) > 1 && part.logs[1].first <= part.bases[0].index+1 {
		part.logs = part.logs[1:]
	}
	c, err := part.survey(ctx, scan)
	c.Partial, c.Copies = true, len(h.bases)
	c.Flushes = slices.DeleteFunc(c.Flushes, func(f flush) bool {
		if since.index != latest.index {
			return f.Revision < since.index
		}
		return f.Time < formatTime(since.millis) // this form sorts as the times do
	})
	return c, err
}

func inspectBucket(cmd *cobra.Command, src origin, since *target) (contents, error) {
	ctx := cmd.Context()
	p, err := src.readPrefix(cmd)
	if err != nil {
		return contents{}, err
	}
	r := p.Line[0].Reader(src.identities)
	progress := cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		objects, bytes := r.Downloaded()
		return fmt.Sprintf("read %d objects with %s", objects, cli.HumanSize(bytes))
	})
	defer progress.Stop()
	c, err := besidePruning(func() (contents, error) {
		if since != nil {
			return inspectRecent(ctx, r, src, *since)
		}
		return inspectCluster(ctx, r, src)
	}, func() bool { return r.Refresh(ctx) })
	if err != nil {
		return c, err
	}
	encrypted := r.Encrypted(ctx)
	c.Copies, c.Origin, c.Others = len(r.Bases), r.Origin(), otherFolders(p, r.Cluster)
	c.Encrypted, c.Sealed = &encrypted, encrypted && src.identities.Empty()
	return c, nil
}

// inspectCluster reads each object once, however many whole copies share it.
func inspectCluster(ctx context.Context, r *bucket.Reader, src origin) (c contents, err error) {
	whole, damage, err := r.Check(ctx)
	if err != nil {
		return c, err
	}
	if err := r.ListLogs(ctx, r.Bases[0].Index+1, latest.endsIn); err != nil { // earlier ones are being pruned
		return c, err
	}
	m := newMount(ctx, r, 0)
	defer func() { err = m.close(err) }()
	ctx, h := m.context(), m.backup
	h.bases = basesOf(whole)
	scan, sealed := h.scan, src.identities.Empty() && r.Encrypted(ctx)
	if sealed {
		scan = m.skim
	}
	if c, err = h.survey(ctx, scan); err != nil {
		return c, err
	}
	c.Damage = append(c.Damage, slices.Concat(damage, r.Holes(r.Bases[0].Index))...)
	if !sealed {
		err = c.countGenerations(ctx, h)
	}
	return c, err
}

// inspectRecent reads the log from a moment on. It checks the base before that moment, and the log
// in between, by their listings.
func inspectRecent(ctx context.Context, r *bucket.Reader, src origin, since target) (c contents, err error) {
	all := outline(r.Cluster)
	since = since.within(all)
	b := r.Bases[max(all.baseFor(since), 0)]
	damage := r.ExpectBase(ctx, b)
	if damage != nil && !isDamage(damage) {
		return c, damage
	}
	if err := r.ListLogs(ctx, b.Index+1, latest.endsIn); err != nil {
		return c, err
	}
	first := latest.index
	if i := slices.IndexFunc(r.Logs, since.endsIn); i >= 0 {
		first = r.Logs[i].First
	}
	m := newMount(ctx, r, first)
	defer func() { err = m.close(err) }()
	scan := m.backup.scan
	if src.identities.Empty() && r.Encrypted(ctx) {
		scan = m.skim
	}
	c, err = m.backup.surveySince(ctx, since, func(file logFile, fn func(entrylog.Record) error) (int64, error) {
		if file.first >= first {
			return scan(file, fn)
		}
		for _, l := range m.logs[m.backup.path(file.name())] {
			if err := recordsByName(l, fn); err != nil {
				return 0, err
			}
		}
		return 0, nil
	})
	c.Damage = append(c.Damage, r.Holes(b.Index)...)
	if damage != nil {
		c.Damage = append(c.Damage, damage.Error())
	}
	return c, err
}

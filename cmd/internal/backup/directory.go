package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
)

// directory is the destination on a disk. A backup without --follow is one base in it.
type directory struct {
	on     *cli.Computer
	dir    string
	keep   time.Duration // 0: what the directory remembers
	follow bool
	say    func(format string, args ...any)

	locked *engine.BackupDir // nil before open
	log    logWriter         // without follow, it only knows where the log ends
	damage error             // of the last base, as prune has found it
	torn   bool              // open has found damage in the last log file
}

// open locks the directory, and finds the end of its log.
func (d *directory) open() (err error) {
	holder := "raftcask backup"
	if d.follow {
		holder += " --follow"
	}
	locked, err := engine.OpenBackupDir(d.dir, holder, &engine.Options{FS: d.on.FS, BackupKeep: d.keep})
	if err != nil {
		return err
	}
	var damage error
	d.log.continuous, err = readContinuous(d.on, d.dir)
	if err == nil && d.follow {
		damage, err = d.log.resume()
	} else if err == nil {
		damage, err = d.log.findEnd()
	}
	if err != nil {
		return errors.Join(err, d.log.close(), locked.Close())
	}
	if d.torn = damage != nil; d.torn && d.follow {
		d.say("%v; the log is copied again from there", damage)
	}
	d.locked = locked
	return nil
}

func (d *directory) join(_ context.Context, g greeting) error {
	err := d.locked.Join(g.ClusterID)
	if errors.Is(err, engine.ErrNotEmpty) {
		return refusal(err.Error())
	}
	return local(err)
}

func (d *directory) end() (index, term uint64, begun bool) {
	return d.log.index, d.log.term, d.log.name != logFile{}
}

func (d *directory) begin(_ context.Context, after uint64) error { return d.log.begin(after) }

func (d *directory) write(_ context.Context, records []byte, last entrylog.Record) error {
	return d.log.write(records, last)
}

func (d *directory) pause() time.Duration { return pollPause }

// audit only reports what prune has found, because newest reads the directory each time.
func (d *directory) audit(_ context.Context, last bool) (wantsBase bool, _ error) {
	if last {
		return false, d.damage
	}
	return d.damage != nil, nil
}

// prune removes nothing while a base is due, because that may fail.
func (d *directory) prune(ctx context.Context) error {
	if d.follow {
		last, restorable, err := d.newest()
		if !restorable || d.damage != nil || time.Since(time.UnixMilli(last.millis)) >= baseEvery {
			return local(err)
		}
	}
	switch err := d.locked.Prune(ctx, time.Now()); {
	case errors.Is(err, engine.ErrCorrupt):
		d.damage = err
		return err
	case errors.Is(err, engine.ErrNotEmpty): // somebody has written to a base
		return err
	case err != nil:
		return local(err)
	}
	h, err := readContinuous(d.on, d.dir)
	if err != nil {
		return local(err)
	}
	end := latest.index // the last file may still grow
	if !d.follow {
		end = d.log.index
	}
	return local(h.pruneLog(end))
}

func (d *directory) newest() (_ base, restorable bool, _ error) {
	h, err := readContinuous(d.on, d.dir)
	if err != nil || !h.restorable() {
		return base{}, false, err
	}
	return h.bases[len(h.bases)-1], true, nil
}

func (d *directory) addBase(ctx context.Context, s *source, millis int64) (result, error) {
	r, err := s.copy(ctx, func(remote *engine.RemoteCheckpoint) (engine.BackupReport, error) {
		return d.locked.Add(ctx, remote, time.UnixMilli(millis))
	})
	if err != nil {
		return r, err
	}
	SayDamage(d.say, d.dir, r.BackupReport)
	r.Dest, d.damage = d.dir, nil
	return r, nil
}

// SayDamage tells of the damage that a backup has found in the generation before.
func SayDamage(say func(string, ...any), dir string, r engine.BackupReport) {
	if r.DamagedSegments > 0 {
		say(`%s had %s, which the new generation does not use; "raftcask inspect" shows which earlier ones are lost`, dir, cli.Counted(r.DamagedSegments, "damaged file"))
	}
}

// backUpOnce adds a base without a log. It opens the directory only now that a node has answered.
func (d *directory) backUpOnce(ctx context.Context, s *source) (result, error) {
	if d.locked == nil {
		if err := d.open(); err != nil {
			return result{}, err
		}
	}
	// A restore would replay entries of another history on this base.
	if index, _ := s.lastEntry(); d.log.continuous.cluster == s.ClusterID && index < d.log.index {
		return result{}, fmt.Errorf("the backup there is newer: its log ends at index %d, the cluster's at %d; back up into another directory", d.log.index, index)
	}
	r, err := d.addBase(ctx, s, time.Now().UnixMilli())
	if err == nil && d.torn { // so that a restore of this base does not read the damaged file
		err = d.log.begin(r.Index)
	}
	return r, err
}

func (d *directory) close(context.Context) error {
	if d.locked == nil {
		return nil
	}
	return errors.Join(d.log.close(), d.locked.Close())
}

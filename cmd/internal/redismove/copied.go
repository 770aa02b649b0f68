package redismove

// This file finds the keys that the source has lost after their copy, such as a queue that a worker
// has drained. A second scan cannot show them. Nor can a count: keys expire, and a scan repeats
// some.

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// copiedMemoryBytes is how much of the list of copied keys stays in memory.
const copiedMemoryBytes = 1 << 20

// copiedKeys lists the keys of an import. The caller must close it.
type copiedKeys struct {
	mu        sync.Mutex
	databases map[int]bool
	encoder   *gob.Encoder // into recent
	recent    bytes.Buffer
	file      *os.File // has what came before recent; nil until that is full
	fileBytes int64
}

// copiedBatch is one record of the list.
type copiedBatch struct {
	Database int
	Keys     []copiedKey
}

type copiedKey struct {
	Name    string
	IsHash  bool
	Expires time.Time // at the earliest
}

func (c *copiedKeys) add(database int, keys []*key) (err error) {
	batch := copiedBatch{Database: database}
	for _, k := range keys {
		one := copiedKey{Name: k.name, IsHash: k.kind == "hash"}
		if !k.expires.IsZero() {
			one.Expires = k.expires.Add(-k.doubt).UTC()
		}
		batch.Keys = append(batch.Keys, one)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.encoder == nil {
		c.encoder, c.databases = gob.NewEncoder(&c.recent), map[int]bool{}
	}
	c.databases[database] = true
	if err := c.encoder.Encode(batch); err != nil || c.recent.Len() < copiedMemoryBytes {
		return err
	}
	if c.file == nil {
		if c.file, err = os.CreateTemp("", "raftcask-import-"); err != nil {
			return fmt.Errorf("list the copied keys in $TMPDIR: %w", err)
		}
		_ = os.Remove(c.file.Name()) // then not even a crash leaves it; where that fails, close removes it
	}
	n, err := c.recent.WriteTo(c.file)
	c.fileBytes += n
	return err
}

// each passes on the batches of one database.
func (c *copiedKeys) each(database int, visit func([]copiedKey) error) error {
	decoder := gob.NewDecoder(io.MultiReader(io.NewSectionReader(c.file, 0, c.fileBytes), bytes.NewReader(c.recent.Bytes())))
	for {
		var batch copiedBatch
		err := decoder.Decode(&batch)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil && batch.Database == database {
			err = visit(batch.Keys)
		}
		if err != nil {
			return err
		}
	}
}

func (c *copiedKeys) close() {
	if c.file != nil {
		_ = c.file.Close() // nobody needs it any more
		_ = os.Remove(c.file.Name())
	}
}

// checkDeleted reports the copied keys that the cluster has, and the source has lost before their
// time.
func (j *job) checkDeleted(ctx context.Context, copied *copiedKeys) error {
	return j.reader.eachDatabase(ctx, func(number int, has finder) error {
		if !copied.databases[number] {
			return nil
		}
		return j.inTarget(number, func(p *pair) error {
			return copied.each(number, func(keys []copiedKey) error { return p.reportDeleted(ctx, keys, has) })
		})
	})
}

func (p *pair) reportDeleted(ctx context.Context, keys []copiedKey, has finder) error {
	names, found := make([]string, len(keys)), make([]bool, len(keys))
	for i, k := range keys {
		names[i] = k.Name
	}
	if err := has(names, found); err != nil {
		return err
	}
	var lost []string
	for i, k := range keys {
		ended := found[i] || !k.Expires.IsZero() && time.Until(k.Expires) <= expiryGrace
		if !ended && k.IsHash { // it ends with its last field
			var err error
			if ended, err = (hashAt{p.to, p.target.Prefix + k.Name}).isIn(ctx, hashAt{}, expiryTolerance); err != nil {
				return err
			}
		}
		if !ended {
			lost = append(lost, k.Name)
		}
	}
	lost, err := p.to.having(ctx, p.target.Prefix, lost, true) // the others were gone before their copy
	for _, name := range lost {
		const why = "somebody has deleted it during the import, and the cluster has its copy; " +
			"delete that, because no import does, and stop the writers or use --follow"
		_ = p.conclude(&key{name: name}, problem(why)) // a problem ends nothing
	}
	return err
}

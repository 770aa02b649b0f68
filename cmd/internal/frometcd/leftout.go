package frometcd

// This file deals with what a move leaves out: the keys of --exclude, and versions that are too
// large for the cluster. Such a version must have been replaced or deleted in etcd. The cluster gets
// an empty value in its place, after its history has been cut so that nobody can ever read that.

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// recordBytes is more than a record or a request has besides one key and its value.
const recordBytes = 1 << 10

// tooLargeError names a key whose present version the cluster cannot take.
type tooLargeError struct {
	key      []byte
	revision int64
	why      string
}

func (e *tooLargeError) Error() string {
	return e.why + "; delete it in etcd, or leave it out with --exclude"
}

// readLimit asks the cluster for its longest value. If the user may not ask, the cluster itself
// refuses what is too long.
func (j *job) readLimit(ctx context.Context) error {
	const setting = "proto-max-bulk-len"
	j.limitBytes = math.MaxInt
	answer, err := j.sdk.Do(ctx, "CONFIG", "GET", setting)
	if _, forbidden := errors.AsType[*client.ServerError](err); forbidden {
		return nil
	}
	settings, _ := answer.(map[any]any)
	if n, bad := strconv.Atoi(fmt.Sprint(settings[setting])); bad == nil {
		j.limitBytes = n
	}
	return err
}

// whyTooLarge returns "" if the cluster can take a version.
func (j *job) whyTooLarge(kv *mvcc.KeyValue) string {
	switch {
	case len(kv.Key) > mvcc.MaxKeyBytes:
		return fmt.Sprintf("the key %.100q… has %d bytes, the limit is %d", kv.Key, len(kv.Key), mvcc.MaxKeyBytes)
	case len(kv.Key)+len(kv.Value) > j.limitBytes-recordBytes:
		return fmt.Sprintf("the value of %.200q has %d bytes, too many for the cluster's --max-value-bytes", kv.Key, len(kv.Value))
	}
	return ""
}

func (j *job) isExcluded(kv mvcc.KeyValue) bool { return j.excluded.Match(string(kv.Key)) }

// included makes a cursor pass over the keys of --exclude.
func (j *job) included(c *cursor) *cursor {
	read := c.read
	c.read = func(ctx context.Context, from []byte) ([]mvcc.KeyValue, []byte, error) {
		page, next, err := read(ctx, from)
		return slices.DeleteFunc(page, j.isExcluded), next, err
	}
	return c
}

// fit returns the versions as the cluster can take them. It changes the slice.
func (m *move) fit(ctx context.Context, versions []mvcc.KeyValue) ([]mvcc.KeyValue, error) {
	for i := range versions {
		kv := &versions[i]
		why := m.whyTooLarge(kv)
		if why == "" || kv.Version == 0 {
			continue
		}
		replaced, err := m.replacedAt(ctx, kv, versions[i+1:])
		if err != nil {
			return nil, err
		}
		if replaced == 0 {
			return nil, &tooLargeError{key: kv.Key, revision: kv.Mod, why: why}
		}
		if err := m.cutHistory(ctx, replaced); err != nil {
			return nil, fmt.Errorf("in revision %d, %s: %w", kv.Mod, why, err)
		}
		m.shown.Say("warning: in revision %d, %s; watchers before revision %d will have to list again", kv.Mod, why, replaced)
		kv.Value = nil
	}
	return slices.DeleteFunc(versions, func(kv mvcc.KeyValue) bool { return len(kv.Key) > mvcc.MaxKeyBytes }), nil
}

// replacedAt returns a revision from which on nobody can read a version, or 0 if it is the present
// one. later has some of the events after it.
func (m *move) replacedAt(ctx context.Context, kv *mvcc.KeyValue, later []mvcc.KeyValue) (int64, error) {
	if i := slices.IndexFunc(later, func(e mvcc.KeyValue) bool { return slices.Equal(e.Key, kv.Key) }); i >= 0 {
		return later[i].Mod, nil
	}
	now, err := m.etcd.head(ctx, kv.Key)
	switch {
	case err != nil:
		return 0, err
	case len(now.Kvs) == 0:
		return now.Header.GetRevision(), nil
	case now.Kvs[0].ModRevision == kv.Mod:
		return 0, nil
	}
	return now.Kvs[0].ModRevision, nil
}

// awaitReplaced returns when etcd has replaced the version, or does not answer.
func (m *move) awaitReplaced(ctx context.Context, e *tooLargeError) {
	for wait.For(ctx, pollTime) {
		replaced, err := m.replacedAt(ctx, &mvcc.KeyValue{Key: e.key, Mod: e.revision}, nil)
		if err != nil || replaced != 0 {
			return
		}
	}
}

// cutHistory makes the cluster's history begin at a revision or later.
func (m *move) cutHistory(ctx context.Context, revision int64) error {
	_, err := m.ask(ctx, &mvcc.Request{Verb: mvcc.CutHistory, Import: m.id, Revision: revision})
	if err == nil {
		m.cut = max(m.cut, revision)
	}
	return err
}

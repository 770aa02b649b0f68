package redismove

// A bitmap may be longer than any argument of a command. Nothing tells it from another string, so
// each long string that the cluster refuses is written as a bitmap, a part at a time.

import (
	"context"
	"strings"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

const (
	// LeastBitmapBytes is the lowest --max-value-bytes with which bitmaps may be longer than values.
	LeastBitmapBytes = 8 << 20
	// bitmapPartBytes is the unit in which bitmaps are compared and written.
	bitmapPartBytes = 16 << 10
)

// MayFitAsBitmap reports whether it is worth writing a value in parts after SET has ended with err.
func MayFitAsBitmap(valueBytes int, err error) bool {
	return refusedWith(err, "ERR") && valueBytes > LeastBitmapBytes && valueBytes <= rdb.MaxStringBytes
}

// SetBitmap gives a key of the cluster a long string, in one step. If the key exists and replace is
// not set, it returns ErrExists. A replaced key keeps its flags.
func SetBitmap(ctx context.Context, sdk *client.Client, name, value string, replace bool) error {
	p := &pair{job: &job{target: Target{Keep: !replace}}, sdk: sdk, to: clusterServer(sdk)}
	return repeated(ctx, func() error { return p.copyBitmap(ctx, &key{stored: name}, value) })
}

// FillBitmap gives an empty string of the cluster a long value. The key keeps its flags, but clients
// can see it half written.
func FillBitmap(ctx context.Context, sdk *client.Client, name, value string) error {
	p := &pair{sdk: sdk, to: clusterServer(sdk)}
	return repeated(ctx, func() error { return writeDifference(ctx, p.write, name, "", value) })
}

// copyBitmap builds a value in a draft, and gives that the name of the key.
func (p *pair) copyBitmap(ctx context.Context, k *key, value string) error {
	d := p.newDraft(k)
	err := writeDifference(ctx, d.write, d.name, "", value)
	if err == nil && !k.expires.IsZero() {
		err = p.readExpiry(ctx, k)
	}
	if err == nil {
		err = d.publish(ctx, k, p.target.Keep)
	}
	if err != nil {
		_, _ = p.to.one(ctx, "DEL", d.name) // otherwise it expires
	}
	return err
}

// patchBitmap changes a key in the cluster from one value to another.
func (p *pair) patchBitmap(ctx context.Context, k *key, ours, theirs string) error {
	if ours == "" || len(ours) > len(theirs) { // no command shortens a string
		return p.copyBitmap(ctx, k, theirs)
	}
	return writeDifference(ctx, p.applyAll, k.stored, ours, theirs)
}

// writeDifference turns the old value of a key into one that is not shorter. It writes only the
// parts that differ.
func writeDifference(ctx context.Context, write func(context.Context, ...command) error, name, old, value string) error {
	if len(old) < len(value) { // SETBIT makes the string a bitmap, and fills it with zeros
		if err := write(ctx, command{"SETBIT", name, int64(len(value))*8 - 1, 0}); err != nil {
			return err
		}
	}
	var page []command
	for at := 0; at < len(value); at += bitmapPartBytes {
		end := min(at+bitmapPartBytes, len(value))
		part, was := value[at:end], old[min(at, len(old)):min(end, len(old))]
		if rest, kept := strings.CutPrefix(part, was); !kept || strings.TrimLeft(rest, "\x00") != "" {
			page = append(page, command{"SETRANGE", name, at, part})
		}
		full := len(page)*bitmapPartBytes >= pageBytes
		if len(page) > 0 && (full || end == len(value)) {
			if err := write(ctx, page...); err != nil {
				return err
			}
			page = nil
		}
	}
	return nil
}

package kv

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// sizesPerPage is the COUNT of RANGE. A node applies no write while it collects a page, which takes
// it about 1.5 µs for each key. Larger pages are no faster.
const sizesPerPage = 1000

// maxPageTime is the time for a page that takes longer than --timeout.
const maxPageTime = 10 * time.Minute

// eachSize passes each key with a prefix to visit, in order, with its bytes on disk. A page names
// the key after which it begins, so the SDK can repeat it at any node. Without the rests, other
// clients would lose three quarters of their rate. The options are those of sdk.
func eachSize(ctx context.Context, sdk *client.Client, options client.Options, prefix string, visit func(key string, bytes int64)) error {
	var yielder cli.Yielder
	for after := ""; ; {
		page, err := readSizes(ctx, sdk, prefix, after)
		if errors.Is(err, client.ErrUnavailable) {
			page, err = readSlowSizes(ctx, sdk, options, prefix, after)
		}
		if err != nil {
			return err
		}
		for _, k := range page.keys {
			visit(k.name, k.bytes)
			after = k.name
		}
		if !page.more {
			return nil
		}
		yielder.Note(page.revision)
		yielder.Rest(ctx)
	}
}

// sizePage is an answer to RANGE with SIZES.
type sizePage struct {
	revision int64
	more     bool
	keys     []sized
}

func readSizes(ctx context.Context, sdk *client.Client, prefix, after string) (sizePage, error) {
	reply, err := sdk.Do(ctx, "RANGE", prefix, "AFTER", after, "COUNT", sizesPerPage, "SIZES")
	if refused, ok := errors.AsType[*client.ServerError](err); ok && refused.Text == "ERR syntax error" {
		return sizePage{}, errors.New("the cluster cannot tell the sizes of keys yet: upgrade its nodes")
	}
	if err != nil {
		return sizePage{}, err
	}
	page, ok := parseSizes(reply, prefix)
	if !ok {
		return sizePage{}, fmt.Errorf("unexpected answer to RANGE: %.100q", fmt.Sprint(reply))
	}
	return page, nil
}

// readSlowSizes tries a page again with more time, if the cluster answers other requests. A
// collection of gigabytes takes seconds, and longer if its inner nodes are not cached.
func readSlowSizes(ctx context.Context, sdk *client.Client, options client.Options, prefix, after string) (sizePage, error) {
	if _, err := sdk.Range(ctx, prefix, client.RangeOptions{Count: 1, NoValues: true}); err != nil {
		return sizePage{}, err
	}
	// A node finishes a try that was given up, so short tries would slow each other down.
	options.Timeout, options.AttemptTimeout = maxPageTime, time.Minute
	patient, err := client.New(options)
	if err != nil {
		return sizePage{}, err
	}
	defer func() { _ = patient.Close() }() // it has only read
	return readSizes(ctx, patient, prefix, after)
}

func parseSizes(reply any, prefix string) (page sizePage, ok bool) {
	parts, _ := reply.([]any)
	if len(parts) != 3 {
		return page, false
	}
	entries, _ := parts[2].([]any)
	page.more, page.keys = parts[1] != int64(0), make([]sized, len(entries))
	for i, entry := range entries {
		fields, _ := entry.([]any)
		if len(fields) != 3 {
			return page, false
		}
		name, isText := fields[0].(string)
		bytes, isNumber := fields[1].(int64)
		if !isText || !isNumber || !strings.HasPrefix(name, prefix) {
			return page, false
		}
		page.keys[i] = sized{name: name, bytes: bytes}
	}
	page.revision, ok = parts[0].(int64)
	return page, ok && (!page.more || len(entries) > 0)
}

package snapshot

// This file reads what RANGE does not tell about a key.

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
)

// gone is the answer of TYPE for a key that was deleted, or has expired.
const gone = "none"

// ExpiryField names the expiry time in JSON and in tables. import deletes data by it, so it is a
// name that no column of a user's own table has by chance.
const ExpiryField = "raftcask_expires_at"

// FormatExpiry returns a Unix time in the form of RFC 3339, or with a longer year after 9999.
func FormatExpiry(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z")
}

// Describe returns a key that was just read, with its details. If the key no longer exists, the
// error is client.ErrNotFound.
func Describe(ctx context.Context, sdk *client.Client, database int, k Key) (Key, error) {
	err := complete(ctx, sdk, Options{Database: database, Details: true}, []*Key{&k})
	if err == nil && k.Type == gone {
		err = client.ErrNotFound
	}
	return k, err
}

// complete adds the missing types, and the details if o asks for them. A key that no longer exists
// gets the type gone.
func complete(ctx context.Context, sdk *client.Client, o Options, keys []*Key) error {
	var untyped []*Key
	for _, k := range keys {
		if k.Type == "" {
			untyped = append(untyped, k)
		}
	}
	err := askEach(ctx, sdk, "TYPE", untyped, func(k *Key, answer any) { k.Type, _ = answer.(string) })
	if err != nil || !o.Details || len(keys) == 0 {
		return err
	}
	if o.Database == 0 { // no other one has flags and leases
		if keys, err = readAttributes(ctx, sdk, keys); err != nil {
			return err
		}
	}
	return askEach(ctx, sdk, "PEXPIRETIME", keys, func(k *Key, answer any) {
		millis, _ := answer.(int64)
		k.ExpiresMillis = max(millis, 0)
		if millis == -2 {
			k.Type = gone
		}
	})
}

// askEach sends a command for each key.
func askEach(ctx context.Context, sdk *client.Client, command string, keys []*Key, take func(k *Key, answer any)) error {
	var batch client.Batch
	for _, k := range keys {
		batch.Do(command, k.Name)
	}
	results, err := sdk.Run(ctx, &batch)
	if err != nil {
		return err
	}
	for i, result := range results {
		take(keys[i], result.Value)
	}
	return nil
}

// readAttributes adds the flags and the leases, and returns the keys that have an expiry time.
func readAttributes(ctx context.Context, sdk *client.Client, keys []*Key) (expiring []*Key, _ error) {
	args := []any{"CONSUL", "GET"}
	for _, k := range keys {
		args = append(args, k.Name)
	}
	answer, err := sdk.Do(ctx, args...)
	if err != nil {
		return nil, err
	}
	// A row has key, type, value, revision, flags, lock index, session, and whether the key expires.
	_, rows, ok := headAndRows(answer, 8)
	if !ok || len(rows) != len(keys) {
		return nil, fmt.Errorf("unexpected answer to CONSUL GET: %.100v", answer)
	}
	for i, row := range rows {
		k := keys[i]
		if err := k.setAttributes(row[4], row[6]); err != nil {
			return nil, err
		}
		if row[1] == gone {
			k.Type = gone
		} else if row[7] != int64(0) {
			expiring = append(expiring, k)
		}
	}
	return expiring, nil
}

func (k *Key) setAttributes(flags, lease any) (err error) {
	text, _ := flags.(string)
	k.Flags, err = strconv.ParseUint(text, 10, 64)
	k.Lease, _ = lease.(string)
	return err
}

// headAndRows splits an answer of the form [head, [row…]], whose rows have at least width fields.
func headAndRows(answer any, width int) (head any, rows [][]any, ok bool) {
	parts, _ := answer.([]any)
	if len(parts) != 2 {
		return nil, nil, false
	}
	list, ok := parts[1].([]any)
	for _, item := range list {
		row, _ := item.([]any)
		if len(row) < width {
			return nil, nil, false
		}
		rows = append(rows, row)
	}
	return parts[0], rows, ok
}

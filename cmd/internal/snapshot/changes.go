package snapshot

// This file follows the changes of the keys while they are read. It sends CHANGES itself, because
// the SDK's events have no types, expiry times, flags or leases.

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/raftcask/raftcask/client"
)

// follow spools the changes up to a revision, or a little further.
func (s *Snapshot) follow(ctx context.Context, revision int64) error {
	args, width := []any{"NOVALUES"}, 4
	if s.Values {
		args, width = []any{"DETAILS"}, 6
	}
	for _, prefix := range s.Prefixes {
		args = append(args, "PREFIX", prefix)
	}
	for s.cursor < revision {
		cursor, events, err := readChanges(ctx, s.sdk, width, append(args, "AFTER", s.cursor)...)
		if err != nil {
			return err
		}
		for _, event := range events {
			if err := s.apply(event); err != nil {
				return err
			}
		}
		s.cursor = cursor
	}
	return nil
}

// apply spools an event: kind, key, value, revision, and with DETAILS two more fields.
func (s *Snapshot) apply(event []any) error {
	var r record
	r.Name, _ = event[1].(string)
	switch event[0] {
	case "flush":
		s.flushed, s.allKeys = true, true
		s.spool.close()
		return nil
	case "attributes":
		r.ofAttributes = true
		if err := r.setAttributes(event[4], event[5]); err != nil || !s.Details {
			return err
		}
	case "set":
		r.Revision, _ = event[3].(int64)
		if !s.Values || s.folderOf(r.Name) != "" {
			break
		}
		if value, ok := event[2].(string); ok {
			r.Value = []byte(value)
		}
		r.Type, _ = event[4].(string)
		if millis, _ := event[5].(int64); s.Details {
			r.ExpiresMillis = max(millis, 0)
		}
	default:
		if !s.allKeys && s.folderOf(r.Name) != "" {
			return errFolderShrank
		}
		r.Type = gone
	}
	return s.spool.addChange(r)
}

// readChanges sends one CHANGES. Each event has at least width fields.
func readChanges(ctx context.Context, sdk *client.Client, width int, args ...any) (cursor int64, events [][]any, _ error) {
	answer, err := sdk.Do(ctx, append([]any{"CHANGES", "COUNT", pageKeys}, args...)...)
	if refused, ok := errors.AsType[*client.ServerError](err); ok && refused.Code() == "TOOOLD" {
		return 0, nil, client.ErrTooOld
	} else if ok {
		return 0, nil, fmt.Errorf("read the changes during the read, which needs the right +changes, and nodes of release 0.13 or later: %w", err)
	} else if err != nil {
		return 0, nil, err
	}
	head, events, ok := headAndRows(answer, width)
	cursor, err = strconv.ParseInt(fmt.Sprint(head), 10, 64)
	if !ok || err != nil {
		return 0, nil, fmt.Errorf("unexpected answer to CHANGES: %.100v", answer)
	}
	return cursor, events, nil
}

// Unchanged calls read, and reports whether a key has stayed the same meanwhile.
func Unchanged(ctx context.Context, sdk *client.Client, key string, read func() error) (bool, error) {
	changes := func(args ...any) (int64, [][]any, error) {
		return readChanges(ctx, sdk, 0, append(args, "NOVALUES", "KEY", key)...)
	}
	cursor, _, err := changes()
	if err != nil {
		return false, err
	}
	if err := read(); err != nil {
		return false, err
	}
	end, events, err := changes()
	for err == nil && events == nil && cursor < end {
		cursor, events, err = changes("AFTER", cursor)
	}
	return err == nil && events == nil, err
}

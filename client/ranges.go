package client

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
)

// RangeOptions says which keys Range and Pages return. The zero value returns keys with their
// values.
type RangeOptions struct {
	// After leaves out the keys up to this one. For the next page, give the last key of a page.
	After string
	// Count limits the keys of a page; default 1,000, at most 10,000. A page also ends at 4 MiB.
	Count int
	// NoValues leaves the values out.
	NoValues bool
	// Separator, such as "/", makes folders: all keys that have it after the prefix are cut off
	// behind it, and equal ones appear once.
	Separator string
}

// Page is a run of keys in the order of their bytes, as they were at one moment.
type Page struct {
	Entries []Entry
	// Revision is that of the moment: the page shows every write up to it, and no later one.
	Revision int64
	// More reports whether keys follow this page.
	More bool
}

// Entry is a key or a folder of a Page.
type Entry struct {
	Key   string
	Value []byte // nil for a folder, and with NoValues
	// Revision is as in GetRevision. It is 0 for a folder.
	Revision int64
}

// Range returns the first page of the keys that begin with prefix. It takes time only for the keys
// that it returns.
func (c *Client) Range(ctx context.Context, prefix string, o RangeOptions) (Page, error) {
	r := newRequest("RANGE", prefix)
	if o.After != "" {
		r.args = append(r.args, "AFTER", o.After)
	}
	if o.Count != 0 {
		r.args = append(r.args, "COUNT", strconv.Itoa(o.Count))
	}
	if o.NoValues {
		r.args = append(r.args, "NOVALUES")
	}
	if o.Separator != "" {
		r.args = append(r.args, "SEPARATOR", o.Separator)
	}
	result := c.one(ctx, r)
	if result.Err != nil {
		return Page{}, result.Err
	}
	page, ok := parsePage(result.Value)
	if !ok {
		return Page{}, fmt.Errorf("client: unexpected answer to RANGE: %.100v", result.Value)
	}
	return page, nil
}

func parsePage(answer any) (page Page, ok bool) {
	parts, _ := answer.([]any)
	if len(parts) != 3 {
		return page, false
	}
	page.More = parts[1] != int64(0)
	entries, _ := parts[2].([]any)
	for _, entry := range entries {
		fields, _ := entry.([]any)
		if len(fields) != 3 {
			return page, false
		}
		key, noKey := Result{Value: fields[0]}.Bytes()
		value, noValue := Result{Value: fields[1]}.Bytes()
		revision, isNumber := fields[2].(int64)
		badValue := noValue != nil && !errors.Is(noValue, ErrNotFound)
		if noKey != nil || badValue || !isNumber {
			return page, false
		}
		page.Entries = append(page.Entries, Entry{string(key), value, revision})
	}
	page.Revision, ok = parts[0].(int64)
	return page, ok && (!page.More || len(entries) > 0)
}

// Pages yields all pages of the keys that begin with prefix. Each page shows a moment of its own.
// So a key that exists all the time comes exactly once, and one that is written meanwhile comes at
// most once. An error ends the pages.
func (c *Client) Pages(ctx context.Context, prefix string, o RangeOptions) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		for next := o; ; {
			page, err := c.Range(ctx, prefix, next)
			if page.More {
				next.After = page.Entries[len(page.Entries)-1].Key
			}
			if !yield(page, err) || !page.More {
				return
			}
		}
	}
}

// DeletePrefix deletes the keys that begin with prefix, and returns their number. The prefix must
// not be empty.
//
// With a limit of 0, it deletes all these keys: up to 100,000 in one atomic step, and more in
// several. If it fails between two steps, it returns how many keys it has deleted, and an error
// that wraps ErrOutcomeUnknown. With a limit up to 100,000, it deletes the first keys in one step:
// repeat it until it returns 0.
func (c *Client) DeletePrefix(ctx context.Context, prefix string, limit int) (int64, error) {
	const stepKeys = 2000 // other writes wait about 10 ms for a step
	var deleted int64
	for next := limit; ; {
		r := newRequest("DELPREFIX", prefix)
		if next != 0 {
			r.args = append(r.args, "LIMIT", strconv.Itoa(next))
		}
		n, err := c.one(ctx, r).Int()
		deleted += n
		switch {
		case err != nil && next == 0 && strings.Contains(err.Error(), " of keys, have this prefix"):
			next = stepKeys
		case err != nil && deleted > 0: // not %w, because the error may say that nothing was applied
			return deleted, fmt.Errorf("%w: %d keys were deleted, and then: %s", ErrOutcomeUnknown, deleted, err.Error())
		case err != nil || next == limit:
			return deleted, err
		case n < stepKeys:
			next = 0
		}
	}
}

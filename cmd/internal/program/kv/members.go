package kv

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/command"
)

// This file reads collections for get and list.

// pageMembers is how many members one command reads.
const pageMembers = 1000

// lengthCommands has the command that counts the members of each type of collection.
var lengthCommands = map[string]string{"list": "LLEN", "hash": "HLEN", "set": "SCARD", "zset": "ZCARD", "stream": "XLEN"}

// members yields the members of a collection, each as the columns of a line: an element; a field and
// its value; a member and its score; an id with fields and values. Each page shows a moment of its
// own.
func members(ctx context.Context, sdk *client.Client, key, kind string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		for cursor := "0"; cursor != ""; {
			rows, next, err := readPage(ctx, sdk, key, kind, cursor)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, row := range rows {
				if !yield(row, nil) {
					return
				}
			}
			cursor = next
		}
	}
}

// readPage returns the members from a cursor on, and the next cursor, or "" at the end.
func readPage(ctx context.Context, sdk *client.Client, key, kind, cursor string) (rows [][]string, next string, err error) {
	first, _ := strconv.Atoi(cursor) // for the types that have ranks
	ask, width := []any{"LRANGE", key, first, first + pageMembers - 1}, 1
	switch kind {
	case "zset":
		ask = []any{"ZRANGE", key, first, first + pageMembers - 1, "WITHSCORES"}
	case "stream":
		ask = []any{"XRANGE", key, cursor, "+", "COUNT", pageMembers}
	case "set":
		ask = []any{"SSCAN", key, cursor, "COUNT", pageMembers}
	case "hash":
		ask, width = []any{"HSCAN", key, cursor, "COUNT", pageMembers}, 2
	}
	reply, err := sdk.Do(ctx, ask...)
	items, _ := reply.([]any)
	if err != nil || len(items) == 0 {
		return nil, "", err
	}
	switch {
	case kind == "set" || kind == "hash":
		next = fmt.Sprint(items[0])
		if next == "0" {
			next = ""
		}
		items, _ = items[len(items)-1].([]any)
	case len(items) < pageMembers:
	case kind == "stream":
		next = "(" + columns(items[len(items)-1])[0]
	default:
		next = strconv.Itoa(first + pageMembers)
	}
	for ; len(items) >= width; items = items[width:] {
		rows = append(rows, columns(items[:width]))
	}
	return rows, next, nil
}

// columns returns the texts and numbers in a reply, in order.
func columns(reply any) (texts []string) {
	switch v := reply.(type) {
	case []any:
		for _, item := range v {
			texts = append(texts, columns(item)...)
		}
		return texts
	case float64:
		return []string{string(command.Double(v).AppendFloat(nil))}
	}
	return []string{fmt.Sprint(reply)}
}

// collection is what list shows in the place of a value.
type collection struct {
	kind   string
	length int64
}

// collectionsAmong finds the collections of a page. RANGE gives them no value.
func collectionsAmong(ctx context.Context, sdk *client.Client, entries []client.Entry) (map[string]collection, error) {
	var types, lengths client.Batch
	var candidates, keys []string
	for _, e := range entries {
		if len(e.Value) == 0 && e.Revision != 0 {
			types.Do("TYPE", e.Key)
			candidates = append(candidates, e.Key)
		}
	}
	found := map[string]collection{}
	if len(candidates) == 0 {
		return found, nil
	}
	kinds, err := sdk.Run(ctx, &types)
	for i, kind := range kinds {
		// After an error, as for a user without +type, the key looks like an empty string.
		if name := fmt.Sprintf("%s", kind.Value); lengthCommands[name] != "" {
			lengths.Do(lengthCommands[name], candidates[i])
			found[candidates[i]], keys = collection{kind: name}, append(keys, candidates[i])
		}
	}
	if len(keys) == 0 {
		return found, ignoreRefusal(err)
	}
	counts, err := sdk.Run(ctx, &lengths)
	for i, count := range counts {
		n, failed := count.Int()
		if failed != nil {
			n = -1
		}
		found[keys[i]] = collection{found[keys[i]].kind, n}
	}
	return found, ignoreRefusal(err)
}

// ignoreRefusal returns nil for an error reply.
func ignoreRefusal(err error) error {
	if _, refused := errors.AsType[*client.ServerError](err); refused {
		return nil
	}
	return err
}

package kv

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
	"github.com/raftcask/raftcask/internal/command"
)

// This file reads collections for get and list.

const (
	// maxWholeMembers is the longest collection that one command reads, and so at one moment.
	maxWholeMembers = 100_000
	// pageMembers is how many members of a longer one a command reads.
	pageMembers = 1000
)

// lengthCommands has the command that counts the members of each type of collection.
var lengthCommands = map[string]string{"list": "LLEN", "hash": "HLEN", "set": "SCARD", "zset": "ZCARD", "stream": "XLEN"}

// eachMember passes the members of a collection to visit, each as the columns of a line: an element;
// a field and its value; a member and its score; an id with fields and values. It fails unless they
// are those of one moment.
func eachMember(ctx context.Context, sdk *client.Client, key, kind string, visit func(row []string)) error {
	reply, err := sdk.Do(ctx, lengthCommands[kind], key)
	if length, _ := reply.(int64); err == nil && length <= maxWholeMembers {
		err = readWhole(ctx, sdk, key, kind, visit)
		if err == nil {
			return nil
		}
	}
	if _, refused := errors.AsType[*client.ServerError](err); err != nil && !refused {
		return err
	}
	// The members may also have been too many bytes for one reply.
	unchanged, err := snapshot.Unchanged(ctx, sdk, key, func() error {
		for cursor := "0"; cursor != ""; {
			rows, next, err := readPage(ctx, sdk, key, kind, cursor)
			if err != nil {
				return err
			}
			for _, row := range rows {
				visit(row)
			}
			cursor = next
		}
		return nil
	})
	if err == nil && !unchanged {
		return fmt.Errorf("%q has changed while it was read in pages, so members may be missing or repeated: stop its writers, or read a copy that COPY has made", key)
	}
	return err
}

// readWhole reads a collection with one command.
func readWhole(ctx context.Context, sdk *client.Client, key, kind string, visit func(row []string)) error {
	reply, err := sdk.Do(ctx, map[string][]any{
		"list": {"LRANGE", key, 0, -1}, "zset": {"ZRANGE", key, 0, -1, "WITHSCORES"}, "stream": {"XRANGE", key, "-", "+"},
		"set": {"SMEMBERS", key}, "hash": {"HGETALL", key},
	}[kind]...)
	items, _ := reply.([]any)
	for _, item := range items {
		visit(columns(item))
	}
	fields, _ := reply.(map[any]any)
	byName := func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) }
	for _, field := range slices.SortedFunc(maps.Keys(fields), byName) {
		visit(columns([]any{field, fields[field]}))
	}
	return err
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

// lengthsOf returns the present lengths of the collections among some keys.
func lengthsOf(ctx context.Context, sdk *client.Client, keys []snapshot.Key) (map[string]int64, error) {
	var batch client.Batch
	var names []string
	for _, k := range keys {
		if command := lengthCommands[k.Type]; command != "" {
			batch.Do(command, k.Name)
			names = append(names, k.Name)
		}
	}
	results, _ := sdk.Run(ctx, &batch) // each result has its error
	lengths := map[string]int64{}
	for i, result := range results {
		n, err := result.Int()
		if err != nil && !isWrongType(err) { // a collection that was replaced has no members left
			return nil, err
		}
		lengths[names[i]] = n
	}
	return lengths, nil
}

func isWrongType(err error) bool {
	refused, ok := errors.AsType[*client.ServerError](err)
	return ok && refused.Code() == "WRONGTYPE"
}

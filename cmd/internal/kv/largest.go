package kv

// This file has "list --largest".
//
// On one node with 10 million keys in 5 million folders, on two busy cores, it took 47 s and 42 MiB,
// against 37 MiB for 200,000 keys. Beside it, "raftcask bench" fell from 10,900 to 7,600 requests a
// second. These are medians of seven alternating runs of 3 s, which varied by a factor of three.

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
)

// maxLargest limits --largest, and so the memory.
const maxLargest = 10_000

// tally counts the keys that were measured. The goroutine that shows the progress reads it too.
type tally struct{ keys, bytes atomic.Int64 }

func listLargest(cmd *cobra.Command, sdk *client.Client, c *cli.Connection, r *ranking) error {
	ctx := cmd.Context()
	options, err := c.Options()
	if err != nil {
		return err
	}
	var sum tally
	var all atomic.Int64 // the keys of the database, if all are measured
	progress := cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		if all.Load() == 0 && r.prefix == "" {
			size, _ := sdk.Do(ctx, "DBSIZE") // the progress does without
			n, _ := size.(int64)
			all.Store(n)
		}
		text := fmt.Sprintf("measured %s, %s", cli.Counted(sum.keys.Load(), "key"), cli.HumanSize(sum.bytes.Load()))
		if all.Load() > 0 {
			text += fmt.Sprintf(" (%d%% of the keys)", min(100*sum.keys.Load()/all.Load(), 99))
		}
		return text
	})
	err = eachSize(ctx, sdk, options, r.prefix, func(key string, bytes int64) {
		r.add(key, bytes)
		sum.keys.Add(1)
		sum.bytes.Add(bytes)
	})
	progress.Stop()
	if err != nil {
		return err
	}
	if sum.keys.Load() == 0 {
		explainEmptyList(cmd, sdk, r.prefix, c.Database)
		return nil
	}
	largest, err := describe(ctx, sdk, r.end())
	if err != nil {
		return err
	}
	if err := printLargest(cmd.OutOrStdout(), largest, sum.bytes.Load(), c.Output == cli.JSON); err != nil {
		return err
	}
	cli.Say(cmd.ErrOrStderr(), "in all, %s in %s%s", cli.HumanSize(sum.bytes.Load()), cli.Counted(sum.keys.Load(), "key"),
		cli.OtherDatabases(ctx, sdk, c.Database))
	return nil
}

// described is a line of the result.
type described struct {
	sized
	kind   string // as TYPE answers, or "folder"
	length int64  // of a collection
}

// describe adds the present types and lengths. A key that was deleted meanwhile has the type
// "none".
func describe(ctx context.Context, sdk *client.Client, largest []sized) ([]described, error) {
	var batch client.Batch
	var keys []snapshot.Key
	for _, s := range largest {
		if s.keys == 0 {
			batch.Do("TYPE", s.name)
			keys = append(keys, snapshot.Key{Name: s.name})
		}
	}
	types, err := sdk.Run(ctx, &batch)
	if err != nil {
		return nil, err
	}
	for i := range keys {
		keys[i].Type = fmt.Sprint(types[i].Value)
	}
	lengths, err := lengthsOf(ctx, sdk, keys)
	if err != nil {
		return nil, err
	}
	lines := make([]described, len(largest))
	for i, s := range largest {
		lines[i] = described{sized: s, kind: "folder"}
		if s.keys == 0 {
			lines[i].kind, lines[i].length = keys[0].Type, lengths[s.name]
			keys = keys[1:]
		}
	}
	return lines, nil
}

func printLargest(to io.Writer, lines []described, allBytes int64, asJSON bool) error {
	out := bufio.NewWriter(to) // it keeps an error for its Flush
	if asJSON {
		for _, d := range lines {
			_ = json.NewEncoder(out).Encode(d.object()) // these types can always be encoded
		}
		return out.Flush()
	}
	width := len("TYPE")
	for _, d := range lines {
		width = max(width, len(d.contents()))
	}
	const format = "%8s  %6s  %-*s  %s\n"
	fmt.Fprintf(out, format, "SIZE", "SHARE", width, "TYPE", "KEY")
	for _, d := range lines {
		share := fmt.Sprintf("%.1f%%", 100*float64(d.bytes)/float64(allBytes))
		fmt.Fprintf(out, format, cli.HumanSize(d.bytes), share, width, d.contents(), cli.PlainOrQuoted(d.name))
	}
	return out.Flush()
}

func (d described) object() map[string]any {
	object := map[string]any{"bytes": d.bytes, "type": d.kind}
	addText(object, "key", []byte(d.name))
	if d.keys > 0 {
		object["keys"] = d.keys
	}
	if lengthCommands[d.kind] != "" {
		object["length"] = d.length
	}
	return object
}

func (d described) contents() string {
	switch {
	case d.keys > 0:
		return "folder of " + cli.Counted(d.keys, "key")
	case lengthCommands[d.kind] != "":
		return fmt.Sprintf("%s of %d", d.kind, d.length)
	}
	return strings.Replace(d.kind, "none", "deleted", 1)
}

package kv

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
)

// NewGet returns the command "get".
func NewGet() *cobra.Command {
	c := cli.Connection{OnKeys: true}
	withRevision := false
	cmd := c.Command(true, "get KEY", "Print the value of a key",
		`Print the value of a key to stdout, exactly as it is; only a terminal gets a
newline after it. A key that does not exist is an error (exit code 1).

A collection has a line for each member, with tabs between a field and its value, a
member and its score, or an id and its fields. The members are one consistent
snapshot. If a collection of more than 100,000 members, or of more bytes than a reply
may have, changes while it is read, the exit code is 1.

JSON is one object as in "raftcask list", or one for each member, with "type".`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			ctx, out, e := cmd.Context(), cmd.OutOrStdout(), snapshot.Key{Name: args[0], Type: "string"}
			var err error
			if withRevision || c.Output == cli.JSON {
				e.Value, e.Revision, err = sdk.GetRevision(ctx, e.Name)
			} else {
				e.Value, err = sdk.Get(ctx, e.Name)
			}
			if err == nil && c.Output == cli.JSON {
				e, err = snapshot.Describe(ctx, sdk, c.Database, e)
			}
			switch {
			case errors.Is(err, client.ErrNotFound):
				return fmt.Errorf("%q: not found%s", e.Name, cli.OtherDatabases(ctx, sdk, c.Database))
			case isWrongType(err) && withRevision:
				return fmt.Errorf("%q is a collection, and --with-revision works only for strings", e.Name)
			case isWrongType(err):
				return printMembers(ctx, out, sdk, e.Name, c.Output == cli.JSON)
			case err != nil:
				return err
			case c.Output == cli.JSON:
				e.Value = append([]byte{}, e.Value...) // nil would be left out
				return json.NewEncoder(out).Encode(keyObject(e))
			case withRevision:
				e.Value = fmt.Appendf(nil, "%d\n%s", e.Revision, e.Value)
			}
			if cli.IsTerminal(out) && !bytes.HasSuffix(e.Value, []byte("\n")) {
				e.Value = append(e.Value, '\n') // or the shell prompt would be on the same line
			}
			_, err = out.Write(e.Value)
			return err
		})
	cmd.ValidArgsFunction = completeKeys(&c)
	cmd.Flags().BoolVar(&withRevision, "with-revision", false, "print a line with the key's revision first, for --if-revision of set and del")
	return cmd
}

// printMembers prints a line for each member of a collection.
func printMembers(ctx context.Context, to io.Writer, sdk *client.Client, key string, asJSON bool) error {
	reply, err := sdk.Do(ctx, "TYPE", key)
	kind := fmt.Sprint(reply)
	if err != nil {
		return err
	}
	if lengthCommands[kind] == "" {
		return fmt.Errorf("%q was replaced or deleted meanwhile: ask again", key)
	}
	out := bufio.NewWriter(to) // keeps an error for its Flush
	err = eachMember(ctx, sdk, key, kind, func(row []string) {
		if asJSON {
			_ = json.NewEncoder(out).Encode(memberObject(key, kind, row)) // these types can always be encoded
			return
		}
		for i := range row {
			row[i] = cli.PlainOrQuoted(row[i])
		}
		fmt.Fprintln(out, strings.Join(row, "\t"))
	})
	return errors.Join(err, out.Flush())
}

func memberObject(key, kind string, row []string) map[string]any {
	object := map[string]any{"type": kind}
	addText(object, "key", []byte(key))
	names := map[string][]string{"hash": {"field", "value"}, "zset": {"member", "score"}, "stream": {"id"}}[kind]
	if names == nil {
		names = []string{"member"}
	}
	for i, name := range names[:min(len(names), len(row))] {
		addText(object, name, []byte(row[i]))
	}
	if kind == "stream" {
		var fields []map[string]any
		for row = row[1:]; len(row) > 1; row = row[2:] {
			field := map[string]any{}
			addText(field, "field", []byte(row[0]))
			addText(field, "value", []byte(row[1]))
			fields = append(fields, field)
		}
		object["fields"] = fields
	}
	return object
}

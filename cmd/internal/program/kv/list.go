package kv

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// NewList returns the command "list".
func NewList() *cobra.Command {
	var (
		c      = cli.Connection{OnKeys: true}
		o      client.RangeOptions
		values bool
		exact  bool
	)
	cmd := c.Command(true, "list [PREFIX]", "List the keys that begin with a prefix, in order",
		`List the keys that begin with a prefix, in order, one on each line. Text that a
terminal could misread is quoted. JSON has one object for each line, with "key",
"value" and "revision"; bytes that are not UTF-8 are in "key_base64" and
"value_base64" instead. Keys are read in pages of a thousand, and each page is a
separate snapshot, unless you give --exact. With --values, a collection shows its type
and length; "raftcask get" prints its members.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			o.NoValues = !values
			out := bufio.NewWriter(cmd.OutOrStdout())
			pages := sdk.Pages(cmd.Context(), strings.Join(args, ""), o)
			if exact {
				if o.Separator != "" {
					return cli.Usagef("list: --exact and --separator exclude each other")
				}
				pages = exactly(cmd.Context(), sdk, strings.Join(args, ""), values)
			}
			count := 0
			for page, err := range pages {
				var collections map[string]collection
				if err == nil && values {
					collections, err = collectionsAmong(cmd.Context(), sdk, page.Entries)
				}
				if err != nil {
					return err
				}
				for _, e := range page.Entries {
					printEntry(out, e, collections[e.Key], c.Output == cli.JSON)
				}
				if err := out.Flush(); err != nil {
					return err
				}
				count += len(page.Entries)
			}
			if count == 0 {
				explainEmptyList(cmd, sdk, strings.Join(args, ""), c.Database)
			}
			return nil
		})
	cmd.ValidArgsFunction = completeKeys(&c)
	cmd.Flags().BoolVar(&values, "values", false, "print the values too")
	cmd.Flags().BoolVar(&exact, "exact", false, "list all keys as one consistent snapshot; they must fit into memory")
	cmd.Flags().StringVar(&o.Separator, "separator", "", "show keys that have this `text` after the prefix as one folder")
	return cmd
}

// exactly yields all keys as one page.
func exactly(ctx context.Context, sdk *client.Client, prefix string, values bool) iter.Seq2[client.Page, error] {
	return func(yield func(client.Page, error) bool) {
		var opts []client.WatchOption
		if !values {
			opts = append(opts, client.WithoutValues())
		}
		entries, _, err := sdk.List(ctx, prefix, opts...)
		yield(client.Page{Entries: entries}, err)
	}
}

// explainEmptyList names the likely mistake, if there is one.
func explainEmptyList(cmd *cobra.Command, sdk *client.Client, prefix string, database int) {
	if strings.ContainsAny(prefix, "*?[") {
		cli.Say(cmd.ErrOrStderr(), `no key begins with %q: that is a prefix, not a pattern; "raftcask do KEYS" takes patterns`, prefix)
	} else if others := cli.OtherDatabases(cmd.Context(), sdk, database); others != "" {
		cli.Say(cmd.ErrOrStderr(), "no such keys%s", others)
	}
}

// likeCollection matches a string that would be taken for a collection, unless it is quoted.
var likeCollection = regexp.MustCompile(`^\(\w+ of \d+\)$`)

// printEntry prints one line; in is zero for a string. The writer keeps an error for its Flush.
func printEntry(w io.Writer, e client.Entry, in collection, asJSON bool) {
	switch {
	case asJSON:
		object := entryObject(e)
		if in.kind != "" {
			object["type"], object["length"] = in.kind, in.length
		}
		_ = json.NewEncoder(w).Encode(object) // these types can always be encoded
	case in.kind != "":
		fmt.Fprintf(w, "%s\t(%s of %d)\n", cli.PlainOrQuoted(e.Key), in.kind, in.length)
	case likeCollection.Match(e.Value):
		fmt.Fprintf(w, "%s\t%q\n", cli.PlainOrQuoted(e.Key), e.Value)
	case e.Value != nil:
		fmt.Fprintf(w, "%s\t%s\n", cli.PlainOrQuoted(e.Key), cli.PlainOrQuoted(string(e.Value)))
	default:
		fmt.Fprintln(w, cli.PlainOrQuoted(e.Key))
	}
}

func entryObject(e client.Entry) map[string]any {
	object := map[string]any{"revision": e.Revision}
	addText(object, "key", []byte(e.Key))
	if e.Value != nil {
		addText(object, "value", e.Value)
	}
	return object
}

func addText(object map[string]any, name string, text []byte) {
	if utf8.Valid(text) {
		object[name] = string(text)
	} else {
		object[name+"_base64"] = text
	}
}

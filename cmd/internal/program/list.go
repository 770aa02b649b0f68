package program

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"iter"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

func newList() *cobra.Command {
	var (
		c      cli.Connection
		o      client.RangeOptions
		values bool
		exact  bool
	)
	cmd := c.Command(true, "list [PREFIX]", "List the keys that begin with a prefix, in order",
		`List the keys that begin with a prefix, in order, one on each line. Text that a
terminal could misread is quoted. JSON has one object for each line, with "key",
"value" and "revision"; bytes that are not UTF-8 are in "key_base64" and
"value_base64" instead. Each thousand keys are read at a moment of their own,
unless you give --exact.`,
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
			for page, err := range pages {
				if err != nil {
					return err
				}
				for _, e := range page.Entries {
					printEntry(out, e, c.Output == cli.JSON)
				}
				if err := out.Flush(); err != nil {
					return err
				}
			}
			return nil
		})
	cmd.Flags().BoolVar(&values, "values", false, "print the values too")
	cmd.Flags().BoolVar(&exact, "exact", false, "list all keys as they were at one moment; they must fit into memory")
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

// printEntry prints one line. The writer keeps an error for its Flush.
func printEntry(w io.Writer, e client.Entry, asJSON bool) {
	switch {
	case asJSON:
		object := map[string]any{"revision": e.Revision}
		addText(object, "key", []byte(e.Key))
		if e.Value != nil {
			addText(object, "value", e.Value)
		}
		_ = json.NewEncoder(w).Encode(object) // these types can always be encoded
	case e.Value != nil:
		fmt.Fprintf(w, "%s\t%s\n", plainOrQuoted(e.Key), plainOrQuoted(string(e.Value)))
	default:
		fmt.Fprintln(w, plainOrQuoted(e.Key))
	}
}

func addText(object map[string]any, name string, text []byte) {
	if utf8.Valid(text) {
		object[name] = string(text)
	} else {
		object[name+"_base64"] = text
	}
}

// plainOrQuoted quotes text that has control characters, is not UTF-8, or looks quoted itself.
func plainOrQuoted(text string) string {
	if !utf8.ValidString(text) || strings.HasPrefix(text, `"`) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

package program

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/node/cli"
)

func newList() *cobra.Command {
	var (
		c      cli.Connection
		o      client.RangeOptions
		values bool
	)
	cmd := c.Command(true, "list [PREFIX]", "List the keys that begin with a prefix, in order",
		`List the keys that begin with a prefix, in order, one on each line. Text that a
terminal could misread is quoted. JSON has one object for each line, with "key",
"value" and "revision"; bytes that are not UTF-8 are in "key_base64" and
"value_base64" instead. Each thousand keys are read at a moment of their own.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			o.NoValues = !values
			out := bufio.NewWriter(cmd.OutOrStdout())
			for page, err := range sdk.Pages(cmd.Context(), strings.Join(args, ""), o) {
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
	cmd.Flags().StringVar(&o.Separator, "separator", "", "show keys that have this `text` after the prefix as one folder")
	return cmd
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

package kv

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/snapshot"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// NewList returns the command "list".
func NewList() *cobra.Command {
	c := cli.Connection{OnKeys: true}
	var o snapshot.Options
	var largest int
	cmd := c.Command(true, "list [PREFIX]", "List the keys that begin with a prefix, in order",
		`List the keys that begin with a prefix, in order, one on each line. They are one
consistent snapshot, so the output begins when all are read; a long listing waits in
TMPDIR until then. Text that a terminal could misread is quoted. With --values, a
collection shows its type and its present length; "raftcask get" prints its members.

JSON has one object for each line, with "key", "value" and "revision"; bytes that are
not UTF-8 are in "key_base64" and "value_base64" instead. With --values, it also has
"raftcask_expires_at", "flags" and "lease", if the key has them.

--largest N shows what fills the disk: the N largest keys of one database, the largest
first. With --separator, a folder counts as the sum of its keys; give it as the prefix
to look inside. A size is the space on each node's disk, without old versions. The keys
are measured page by page, not as one snapshot, and more slowly while others write.
JSON then has "key", "bytes" and "type", and the "length" of a collection or the number
of "keys" in a folder.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			prefix, asJSON := strings.Join(args, ""), c.Output == cli.JSON
			if largest > 0 && o.Values {
				return cli.Usagef(`list: --largest prints no values: leave --values out, and read a key with "raftcask get"`)
			}
			if largest > 0 {
				return listLargest(cmd, sdk, &c, newRanking(largest, prefix, o.Separator))
			}
			o.Database, o.Prefixes, o.Details = c.Database, []string{prefix}, o.Values && asJSON
			if o.Values && prefix == "" {
				if err := cli.ProtectOutput(cmd); err != nil {
					return err
				}
			}
			keys, err := snapshot.Take(cmd.Context(), sdk, o)
			if err != nil {
				return err
			}
			defer keys.Close()
			count, err := printKeys(cmd.Context(), cmd.OutOrStdout(), sdk, keys, asJSON)
			if err == nil && count == 0 {
				explainEmptyList(cmd, sdk, prefix, c.Database)
			}
			return err
		})
	cmd.ValidArgsFunction = completeKeys(&c)
	cmd.Flags().BoolVar(&o.Values, "values", false, "print the values too")
	cmd.Flags().StringVar(&o.Separator, "separator", "", "show keys that have this `text` after the prefix as one folder")
	cmd.Flags().Var(flagset.Count(&largest, 1, maxLargest), "largest", fmt.Sprintf("show only this `number` of the largest keys or folders, with their sizes; at most %d", maxLargest))
	_ = cmd.RegisterFlagCompletionFunc("largest", cobra.NoFileCompletions) // the flag exists
	_ = cmd.RegisterFlagCompletionFunc("separator", cobra.FixedCompletions([]string{"/", ":"}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// printKeys prints the keys in batches, so that one request measures many collections.
func printKeys(ctx context.Context, to io.Writer, sdk *client.Client, keys *snapshot.Snapshot, asJSON bool) (count int, _ error) {
	const batchKeys, batchBytes = 1000, 1 << 20
	out := bufio.NewWriterSize(to, 64<<10)
	var batch []snapshot.Key
	bytes := 0
	flush := func() error {
		lengths, err := lengthsOf(ctx, sdk, batch)
		if err != nil {
			return err
		}
		for _, k := range batch {
			printKey(out, k, lengths[k.Name], asJSON)
		}
		count += len(batch)
		clear(batch)
		batch, bytes = batch[:0], 0
		return out.Flush()
	}
	err := keys.Each(ctx, func(k snapshot.Key) error {
		batch = append(batch, k)
		bytes += len(k.Name) + len(k.Value)
		if len(batch) < batchKeys && bytes < batchBytes {
			return nil
		}
		return flush()
	})
	if err == nil {
		err = flush()
	}
	return count, err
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

// printKey prints one line; length is that of a collection. The writer keeps an error for its Flush.
func printKey(w io.Writer, k snapshot.Key, length int64, asJSON bool) {
	isCollection := lengthCommands[k.Type] != ""
	switch {
	case asJSON:
		object := keyObject(k)
		if isCollection {
			object["type"], object["length"] = k.Type, length
		}
		_ = json.NewEncoder(w).Encode(object) // these types can always be encoded
	case isCollection:
		fmt.Fprintf(w, "%s\t(%s of %d)\n", cli.PlainOrQuoted(k.Name), k.Type, length)
	case k.Value == nil:
		fmt.Fprintln(w, cli.PlainOrQuoted(k.Name))
	case likeCollection.Match(k.Value):
		fmt.Fprintf(w, "%s\t%q\n", cli.PlainOrQuoted(k.Name), k.Value)
	default:
		fmt.Fprintf(w, "%s\t%s\n", cli.PlainOrQuoted(k.Name), cli.PlainOrQuoted(string(k.Value)))
	}
}

func keyObject(k snapshot.Key) map[string]any {
	object := map[string]any{"revision": k.Revision}
	addText(object, "key", []byte(k.Name))
	if k.Value != nil {
		addText(object, "value", k.Value)
	}
	if k.ExpiresMillis != 0 {
		object[snapshot.ExpiryField] = snapshot.FormatExpiry(k.ExpiresMillis)
	}
	if k.Flags != 0 {
		object["flags"] = k.Flags
	}
	if k.Lease != "" {
		object["lease"] = k.Lease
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

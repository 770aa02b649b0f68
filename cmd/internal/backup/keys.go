package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/fromredis"
	"github.com/raftcask/raftcask/command"
)

// keysFlags say which keys "raftcask restore" brings back into a running cluster.
type keysFlags struct {
	keys, prefixes []string
	replace        bool
}

func (k *keysFlags) register(f *pflag.FlagSet) {
	f.StringArrayVar(&k.keys, "key", nil, "bring this `key` back into the running cluster; may be repeated")
	f.StringArrayVar(&k.prefixes, "prefix", nil, "bring back the keys that begin with this `text`; may be repeated")
	f.BoolVar(&k.replace, "replace", false, "overwrite the keys that exist in the running cluster")
}

// bringBack restores the backup into a temporary directory, and copies the keys from there as an
// import from Redis would.
func (k *keysFlags) bringBack(cmd *cobra.Command, c *cli.Connection, src string, until target) error {
	if err := checkSource(src, cmd.InOrStdin()); err != nil {
		return err
	}
	if slices.Contains(k.prefixes, "") { // probably a variable that is not set
		return cli.Usagef("restore: --prefix is empty: --db alone brings back a whole database")
	}
	dir, err := os.MkdirTemp("", "raftcask-restore-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // it is a copy
	if _, err := restoreFrom(cmd, src, dir, "", until); err != nil {
		return fmt.Errorf("nothing was brought back from %s: %w", src, err)
	}
	store, err := bitcask.OpenReadOnly(filepath.Join(datadir.Group(dir), "cask"), quiet())
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }() // it was only read
	from := fromredis.Selection{Keys: k.keys, Prefixes: k.prefixes, Ask: func(args []any) client.Result {
		reply := evaluate(store, c.Database, args)
		if reply.IsErr() {
			return client.Result{Err: errors.New(reply.Text())}
		}
		return client.Result{Value: valueOf(reply)}
	}}
	if len(k.keys)+len(k.prefixes) == 0 {
		from.Prefixes = []string{""}
	}
	return fromredis.FromBackup(cmd, from, fromredis.Target{Connection: c, Keep: !k.replace})
}

// evaluate runs a read on a store.
func evaluate(store *bitcask.Store, db int, words []any) command.Reply {
	args := make([][]byte, len(words))
	for i, word := range words {
		args[i] = fmt.Append(nil, word)
	}
	spec, known := command.Find(args[0])
	if !known || !spec.AcceptsArgs(len(args)) {
		return command.Err("ERR unknown command")
	}
	spec, refused := spec.Sub(args)
	switch {
	case refused != nil:
		return *refused
	case spec.Class != command.Read && spec.Class != command.ReadAll:
		return command.Err("ERR a backup answers only reads")
	}
	call := command.Call{Spec: spec, Args: args, DB: db}
	return call.Run(propose.NewReadTx(store), nil)
}

// valueOf returns a reply as a client of RESP2 gets it.
func valueOf(r command.Reply) any {
	switch r.Kind() {
	case command.KindNil, command.KindNilArray:
		return nil
	case command.KindInt, command.KindBool:
		return r.Int()
	case command.KindDouble:
		return string(r.AppendFloat(nil))
	case command.KindArray, command.KindMap, command.KindSet, command.KindStrings:
		items := []any{}
		for item := range r.All() {
			items = append(items, valueOf(item))
		}
		return items
	}
	return r.Text() + string(r.Bytes())
}

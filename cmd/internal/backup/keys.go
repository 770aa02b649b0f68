package backup

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// keysFlags say which keys "raftcask restore" brings back into a running cluster, and how.
type keysFlags struct {
	keys, prefixes              []string
	from, to                    []int // databases
	toPrefix                    string
	exclude                     cli.Exclusions
	all, replace, merge, dryRun bool
}

// The first flags select keys, and the others are of use only with one of them.
var (
	selectingFlags = []string{"all", "db", "key", "prefix"}
	placingFlags   = []string{"to-db", "to-prefix", "exclude", "replace", "merge", "dry-run", "addr"}
)

func (k *keysFlags) register(f *pflag.FlagSet) {
	f.BoolVar(&k.all, "all", false, "restore all databases of the backup")
	f.Var(cli.Databases(&k.from), "db", "restore the database with this `number`; may be repeated (default: that in --addr, or 0)")
	f.StringArrayVar(&k.keys, "key", nil, "restore this `key` into the running cluster; may be repeated")
	f.StringArrayVar(&k.prefixes, "prefix", nil, "restore the keys that begin with this `text`; may be repeated")
	f.Var(&k.exclude, "exclude", "leave out the keys that match this `pattern`, such as 'lock:*'; may be repeated")
	f.Var(cli.Databases(&k.to), "to-db", "write into the database with this `number`; one for each --db (default: the same database)")
	f.StringVar(&k.toPrefix, "to-prefix", "", "put this `text` before each key")
	f.BoolVar(&k.replace, "replace", false, "overwrite the keys that exist in the running cluster")
	f.BoolVar(&k.merge, "merge", false, "add the backup's members, such as lost jobs, to the collections that exist in the running cluster")
	f.BoolVar(&k.dryRun, "dry-run", false, "list what would happen to each key, and write nothing")
}

// check refuses flags that contradict each other.
func (k *keysFlags) check(f *pflag.FlagSet) error {
	switch {
	case !k.all && len(k.from)+len(k.keys)+len(k.prefixes) == 0: // --all=false
		return cli.Usagef("restore: no keys are selected: give --all, --db, --prefix or --key")
	case slices.Contains(k.prefixes, ""): // probably a variable that is not set
		return cli.Usagef("restore: --prefix is empty: --db alone brings back a whole database")
	case k.toPrefix == "" && f.Changed("to-prefix"): // the same, and the keys would land on the live ones
		return cli.Usagef("restore: --to-prefix is empty")
	case k.replace && k.merge:
		return cli.Usagef("restore: --replace and --merge exclude each other")
	case k.all && len(k.from)+len(k.to) > 0:
		return cli.Usagef("restore: --all takes each database to its own number, so it excludes --db and --to-db")
	case len(k.to) > 0 && len(k.to) != max(len(k.from), 1):
		return cli.Usagef("restore: give one --to-db for each --db, in the same order")
	}
	return nil
}

// routes returns the source and the target of each database. A database in the address must be the
// only target: the user may mean it as the source or as the target, and a guess could overwrite
// keys.
func (k *keysFlags) routes(c *cli.Connection) (routes []redismove.Route, _ error) {
	inAddr, named := c.DatabaseInAddr()
	from := k.from
	for db := 0; k.all && db < keyspace.Databases; db++ {
		from = append(from, db)
	}
	if len(from) == 0 {
		if named && inAddr != 0 && len(k.to) > 0 {
			return nil, cli.Usagef("restore: the address names database %d: with --to-db, name the backup's database with --db", inAddr)
		}
		from = []int{inAddr}
	}
	for i, db := range from {
		route := redismove.Route{From: db, To: db}
		if len(k.to) > 0 {
			route.To = k.to[i]
		}
		switch {
		case named && route.To != inAddr:
			return nil, cli.Usagef("restore: the address names database %d, but keys would go into database %d, so nothing was written: "+
				"leave the number out of the address, and name the source with --db and the target with --to-db", inAddr, route.To)
		case slices.Contains(routes, route):
		case slices.ContainsFunc(routes, func(r redismove.Route) bool { return r.To == route.To }):
			return nil, cli.Usagef("restore: two databases would go into database %d", route.To)
		default:
			routes = append(routes, route)
		}
	}
	return routes, nil
}

// bringBack restores the backup into a temporary directory, and copies the keys from there as an
// import from Redis would.
func (k *keysFlags) bringBack(cmd *cobra.Command, c *cli.Connection, src origin, until target) error {
	if err := k.check(cmd.Flags()); err != nil {
		return err
	}
	if err := src.check(cmd); err != nil {
		return err
	}
	routes, err := k.routes(c)
	if err != nil {
		return err
	}
	if src.isBucket(cmd.Context()) {
		if err := reach(cmd.Context(), c); err != nil {
			return fmt.Errorf("nothing was brought back from %s: %w", src.name, err)
		}
	}
	dir, err := os.MkdirTemp("", "raftcask-restore-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }() // it is a copy
	on := cli.ComputerOf(cmd.Context())
	on.RestoresToRead = true
	cmd.SetContext(cli.On(cmd.Context(), *on))
	if _, err := restoreFrom(cmd, src, dir, "", until); err != nil {
		return fmt.Errorf("nothing was brought back from %s: %w", src.name, err)
	}
	to := redismove.Target{Connection: c, Prefix: k.toPrefix, Keep: !k.replace, Exclude: &k.exclude}
	ahead, err := to.ClockAhead(cmd.Context())
	if err != nil {
		return fmt.Errorf("nothing was brought back from %s: %w", src.name, err)
	}
	var then atomic.Bool
	var correctionMillis atomic.Int64 // of the backup: its times lag the time of day by this much
	options := quiet(cmd.Context())
	options.FS = unmapped{on.Disk()}
	options.Now = func() time.Time {
		if then.Load() {
			return time.UnixMilli(0) // the store's time is never earlier than that of its last entry
		}
		return time.Now().Add(ahead - time.Duration(correctionMillis.Load())*time.Millisecond)
	}
	store, lost, err := openWithJobs(cmd.Context(), filepath.Join(datadir.Group(dir), "cask"), options)
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }() // it was only read
	correction, err := command.Correction(propose.NewReadTx(store))
	if err != nil {
		return fmt.Errorf("nothing was brought back from %s: read its clock: %w", src.name, err)
	}
	correctionMillis.Store(correction)
	from := redismove.Selection{Keys: k.keys, Prefixes: k.prefixes, Routes: routes, All: k.all, Merge: k.merge, DryRun: k.dryRun, Lost: lost}
	from.Ask = func(db int, args []any) client.Result {
		reply := evaluate(store, db, args)
		if reply.IsErr() {
			return client.Result{Err: errors.New(reply.Text())}
		}
		return client.Result{Value: valueOf(reply)}
	}
	from.AskThen = func(db int, args []any) client.Result {
		then.Store(true)
		defer then.Store(false)
		return from.Ask(db, args)
	}
	if len(k.keys)+len(k.prefixes) == 0 {
		from.Prefixes = []string{""}
	}
	return redismove.FromBackup(cmd, from, to)
}

// unmapped is a disk whose files are read without memory maps. A restore reads each value once, and
// a map would keep them all in the resident memory of the process.
type unmapped struct{ vfs.FS }

func (u unmapped) OpenRead(name string) (vfs.File, error) {
	file, err := u.FS.OpenRead(name)
	if err != nil {
		return nil, err
	}
	return struct{ vfs.File }{file}, nil
}

// reach finds a wrong address or password before a long download.
func reach(ctx context.Context, c *cli.Connection) error {
	options, err := c.Options()
	if err != nil {
		return err
	}
	sdk, err := client.New(options)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // nothing was written
	if _, err := sdk.Do(ctx, "PING"); !isRefusal(asRefusal(err), "NOPERM") {
		return err
	}
	return nil
}

// evaluate runs a read on a store.
func evaluate(store *engine.Store, db int, words []any) command.Reply {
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

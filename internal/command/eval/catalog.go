package eval

// This file keeps the libraries of FUNCTION LOAD.
//
//	keyspace.Libraries   → a list of library, as JSON, in the order of their names
//	CodePrefix L SHA1    → code
//
// The list has all that FUNCTION LIST shows, so only a call runs Lua.

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// maxCatalogBytes limits the list, which each change of a library writes again.
	maxCatalogBytes = 1 << 20
	// maxLibrariesBytes limits the code of all libraries. The leader keeps it compiled.
	// Their dump must fit into command.MaxFunctionDumpBytes.
	maxLibrariesBytes = 32 << 20
)

// library describes a loaded library. Nobody may modify it.
type library struct {
	Name      string     `json:"name"`
	SHA       string     `json:"sha"`
	Bytes     int        `json:"bytes"`
	Functions []function `json:"functions"`

	source string // only until the library is stored
}

type function struct {
	Name        string   `json:"name"`
	Description *[]byte  `json:"description,omitempty"`
	Flags       []string `json:"flags,omitempty"` // in the order of functionFlags
}

func (l *library) key() []byte { return []byte(keyspace.CodePrefix + "L" + l.SHA) }

func (l *library) code(tx command.Tx) ([]byte, error) {
	value, _, found, err := tx.Get(l.key())
	if !found && err == nil {
		err = fmt.Errorf("the code of the library %s is missing; load it again", l.Name)
	}
	return value, err
}

// catalog is all libraries. The zero value has none.
type catalog struct {
	libraries []*library
	functions map[string]callable // by their names in lower case
}

type callable struct {
	*function
	library *library
}

func (e *Engine) readCatalog(tx command.Tx) (catalog, error) {
	return e.catalog.read(command.WithoutStrays(tx), keyspace.Libraries, func(value string) (catalog, error) {
		var libraries []*library
		if err := json.Unmarshal(bytesOf(value), &libraries); err != nil {
			return catalog{}, fmt.Errorf("the list of libraries cannot be read: %w", err)
		}
		return catalog{}.with(libraries...)
	})
}

func (c catalog) find(name string) *library {
	if i, found := slices.BinarySearchFunc(c.libraries, name, func(l *library, name string) int { return strings.Compare(l.Name, name) }); found {
		return c.libraries[i]
	}
	return nil
}

func (c catalog) function(name []byte) (f callable, found bool) {
	f, found = c.functions[string(name)]
	if !found && len(name) <= maxCatalogBytes && validName(string(name)) {
		f, found = c.functions[strings.ToLower(string(name))]
	}
	return f, found
}

// with returns a catalog in which libraries replace those with their names. It fails if two
// functions have one name.
func (c catalog) with(added ...*library) (catalog, error) {
	replaced := map[string]bool{}
	for _, l := range added {
		replaced[l.Name] = true
	}
	kept := slices.DeleteFunc(slices.Clone(c.libraries), func(l *library) bool { return replaced[l.Name] })
	next := catalog{libraries: append(kept, added...), functions: map[string]callable{}}
	for _, l := range next.libraries {
		for i := range l.Functions {
			name := strings.ToLower(l.Functions[i].Name)
			if _, taken := next.functions[name]; taken {
				return c, sandbox.PlainError("Function " + l.Functions[i].Name + " already exists")
			}
			next.functions[name] = callable{&l.Functions[i], l}
		}
	}
	slices.SortFunc(next.libraries, func(a, b *library) int { return strings.Compare(a.Name, b.Name) })
	return next, nil
}

// store replaces the libraries of the catalog by others. Only new code needs room on a full disk.
func (c catalog) store(tx command.Tx, libraries []*library) error {
	next, size := catalog{libraries: libraries}, 0
	same := func(a, b *library) bool { return b != nil && a.SHA == b.SHA }
	var errs []error
	for _, l := range c.libraries {
		if !same(l, next.find(l.Name)) {
			errs = append(errs, tx.Delete(l.key()))
		}
	}
	for _, l := range libraries {
		size += l.Bytes
		if l.source == "" {
			continue
		}
		if _, stored := tx.Lookup(l.key()); !stored {
			errs = append(errs, tx.Put(l.key(), []byte(l.source), 0))
		}
	}
	list, err := json.Marshal(libraries)
	switch err := errors.Join(append(errs, err)...); {
	case err != nil:
		return err
	case size > maxLibrariesBytes:
		return fmt.Errorf("the libraries would have more than %d bytes of code together", maxLibrariesBytes)
	case len(list) > maxCatalogBytes:
		return fmt.Errorf("the names and descriptions of all functions would take more than %d bytes", maxCatalogBytes)
	case len(libraries) == 0:
		return command.WithoutStrays(tx).Delete(keyspace.Libraries)
	case slices.EqualFunc(c.libraries, libraries, same): // workers load their library at each start
		return nil
	}
	return tx.Write(keyspace.Libraries, list, 0, keyspace.String)
}

// Libraries counts the loaded libraries and their functions. It returns 0 if they cannot be read.
func (e *Engine) Libraries(tx command.Tx) (libraries, functions int) {
	c, _ := e.readCatalog(tx)
	return len(c.libraries), len(c.functions)
}

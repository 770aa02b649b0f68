package eval

// This file keeps the libraries of FUNCTION LOAD.
//
//	keyspace.Libraries   → a list of library, as JSON, in the order of their names
//	CodePrefix L SHA1    → code
//
// The list has all that FUNCTION LIST shows, so only a call runs Lua.

import (
	"bytes"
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

	source  string // only until the library is stored
	encoded []byte // its entry in the list, if this node has written that
}

// stored returns the library as a reader of the list gets it, and with its entry.
func (l *library) stored() (_ *library, err error) {
	if l.encoded != nil {
		return l, nil
	}
	stored := new(library)
	if stored.encoded, err = json.Marshal(l); err != nil {
		return nil, err
	}
	return stored, json.Unmarshal(stored.encoded, stored)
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
	replaced := map[*library]bool{}
	for _, l := range added {
		replaced[c.find(l.Name)] = true
	}
	kept := slices.DeleteFunc(slices.Clone(c.libraries), func(l *library) bool { return replaced[l] })
	next := catalog{libraries: append(kept, added...), functions: make(map[string]callable, len(c.functions)+len(added))}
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

// storeCatalog replaces the libraries of a catalog by others. Only new code needs room on a full disk.
func (e *Engine) storeCatalog(tx command.Tx, c catalog, libraries []*library) error {
	next, list, err := encode(libraries)
	if err != nil {
		return err
	}
	size := 0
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
	switch err := errors.Join(errs...); {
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
	e.catalog.expect(string(list), next)
	return tx.Write(keyspace.Libraries, list, 0, keyspace.String)
}

// encode returns the list of some libraries, and what readCatalog would make of it.
func encode(libraries []*library) (c catalog, list []byte, err error) {
	stored, entries := make([]*library, len(libraries)), make([][]byte, len(libraries))
	for i, l := range libraries {
		if stored[i], err = l.stored(); err != nil {
			return c, nil, err
		}
		entries[i] = stored[i].encoded
	}
	c, err = c.with(stored...)
	return c, fmt.Appendf(nil, "[%s]", bytes.Join(entries, []byte(","))), err
}

// Libraries counts the loaded libraries and their functions. It returns 0 if they cannot be read.
func (e *Engine) Libraries(tx command.Tx) (libraries, functions int) {
	c, _ := e.readCatalog(tx)
	return len(c.libraries), len(c.functions)
}

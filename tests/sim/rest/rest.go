// Package rest finds the queues and budgets of a running node, and tells how much each holds.
//
//	for place, n := range rest.Holdings(server) { … } // all must be 0 once the clients are gone
//
// It follows every pointer from the node through the product's types, so a new queue needs no hook
// and no entry in a list. A field of a struct counts if it is one of these:
//
//   - a linked list, or a channel with room for more than one value;
//   - a map or a slice of things that somebody waits for: they have a channel or a context;
//   - a map, a slice or a number with a name such as waiting, inFlight or taken;
//   - a size, such as bytes, in a type with a name such as queue, gate or budget.
//
// What lasts in a node without clients stands in lasting, with its reason. Holdings takes no locks,
// so nothing else may run meanwhile.
package rest

import (
	"container/list"
	"context"
	"path"
	"reflect"
	"regexp"
	"strings"
)

const module = "github.com/raftcask/raftcask/"

var (
	holdingName = regexp.MustCompile(`(?i)(wait(ing|ers|s)|queued?|pending|inFlight|held|holds|blocked|parked|running|taken|claimed|clients|watch(es|ers)|subscri(bers|ptions)|calls|jobs)$`)
	holderType  = regexp.MustCompile(`(?i)(queue|gate|lane|budget|waiting)s?$`)
	limitName   = regexp.MustCompile(`^(max|most)[A-Z]`)
	sizeName    = regexp.MustCompile(`(?i)(bytes|messages|requests|renewals|ops|open)$`)
)

// lasting has the places that need not be empty, with the reason.
var lasting = map[string]string{
	"pubsub.subscriberCounts.askers": "the other nodes, which keep this node's counts of subscribers",
	"engine.committer.pending":       "Raft's own entries wait there for the next write",
	"disk.mapping.waits":             "a score of the latest reads",
	"fsm.holds.held":                 "a hold that has ended stays until the log is next cut",
	"redeliver.returns.jobs":         "a count of the jobs that have returned in the last day",
	"saferaft.commits.listeners":     "the followers that hear of commits",
	"network.Names.known":            "the addresses of the other nodes",
	"saferaft.pulses.of":             "the heartbeats for each follower",
	"sandbox.Sandbox.stacks":         "spare stacks for the next script",
	"transport.Peer.links":           "the connections between nodes",
	"transport.Peer.streams":         "the listeners for Raft's connections",
	"transport.callConn.pending":     "each node keeps a call about subscribers open at each other one",
}

// Holdings returns how much each queue and budget holds that a pointer leads to. A place is named
// by package, type and field, and has the sum for all values of that type.
func Holdings(root any) map[string]int64 {
	w := walk{seen: map[visit]bool{}, types: map[reflect.Type][]field{}, holdings: map[string]int64{}}
	w.value(reflect.ValueOf(root))
	return w.holdings
}

type walk struct {
	seen     map[visit]bool
	types    map[reflect.Type][]field
	holdings map[string]int64
}

// visit has no pointer, because the simulation's runtime gives all such keys one hash.
type visit struct {
	address uintptr
	to      string // the type
}

// field is one of a struct that counts, or may lead to one that does.
type field struct {
	index int
	place string // empty unless it counts
}

func (w *walk) value(v reflect.Value) {
	switch v.Kind() {
	case reflect.Pointer:
		if at := (visit{v.Pointer(), v.Type().String()}); !v.IsNil() && mayLead(v.Type()) && !w.seen[at] {
			w.seen[at] = true
			w.value(v.Elem())
		}
	case reflect.Interface:
		w.value(v.Elem())
	case reflect.Slice, reflect.Array:
		for i := 0; i < v.Len() && mayLead(v.Type()); i++ {
			w.value(v.Index(i))
		}
	case reflect.Map:
		for entries := v.MapRange(); mayLead(v.Type()) && entries.Next(); {
			w.value(entries.Key())
			w.value(entries.Value())
		}
	case reflect.Struct:
		w.fields(v)
	}
}

func (w *walk) fields(v reflect.Value) {
	t := v.Type()
	if isAtomicPointer(t) {
		w.value(reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.FieldByName("v").UnsafePointer()))
		return
	}
	if !mayLead(t) {
		return
	}
	fields, known := w.types[t]
	if !known {
		fields = fieldsOf(t)
		w.types[t] = fields
	}
	for _, f := range fields {
		if f.place != "" {
			n, _ := amount(v.Field(f.index))
			w.holdings[f.place] += max(n, -n)
		}
		w.value(v.Field(f.index))
	}
}

func fieldsOf(t reflect.Type) (fields []field) {
	name, _, _ := strings.Cut(t.Name(), "[")
	for i := range t.NumField() {
		f := t.Field(i)
		place := path.Base(f.PkgPath) + "." + name + "." + f.Name
		switch {
		case counts(name, f) && lasting[place] == "":
			fields = append(fields, field{i, place})
		case mayLead(f.Type):
			fields = append(fields, field{index: i})
		}
	}
	return fields
}

// counts reports whether a field of a type is a queue or a budget. Exported fields are settings and
// reports.
func counts(typeName string, f reflect.StructField) bool {
	if _, measurable := amount(reflect.Zero(f.Type)); !measurable || f.IsExported() || limitName.MatchString(f.Name) {
		return false
	}
	switch kind := f.Type.Kind(); {
	case f.Type == listType, kind == reflect.Chan:
		return true
	case kind == reflect.Map && isAwaited(f.Type.Key()):
		return true
	case (kind == reflect.Map || kind == reflect.Slice) && isAwaited(f.Type.Elem()):
		return true
	}
	return holdingName.MatchString(f.Name) || holderType.MatchString(typeName) && sizeName.MatchString(f.Name)
}

var listType, contextType = reflect.TypeFor[list.List](), reflect.TypeFor[context.Context]()

// amount returns how much a value holds. A channel for one value is a signal or a lock.
func amount(v reflect.Value) (n int64, measurable bool) {
	t := v.Type()
	switch {
	case t == listType:
		return v.FieldByName("len").Int(), true
	case t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Int"):
		return v.FieldByName("v").Int(), true
	case v.Kind() == reflect.Chan && v.Cap() <= 1:
		return 0, true
	case v.Kind() == reflect.Chan, v.Kind() == reflect.Map, v.Kind() == reflect.Slice:
		return int64(v.Len()), true
	case v.CanInt() && t.PkgPath() == "": // not a time or a state
		return v.Int(), true
	}
	return 0, false
}

// isAwaited reports whether a type is a channel, or has a channel or a context.
func isAwaited(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if f := t.Field(i).Type; f.Kind() == reflect.Chan || f == contextType {
			return true
		}
	}
	return t.Kind() == reflect.Chan
}

// mayLead reports whether a value of a type may lead to a struct of the product.
func mayLead(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Interface:
		return true
	case reflect.Pointer, reflect.Slice, reflect.Array:
		return mayLead(t.Elem())
	case reflect.Map:
		return mayLead(t.Key()) || mayLead(t.Elem())
	case reflect.Struct:
		return t.Name() == "" || isAtomicPointer(t) || isProduct(t.PkgPath())
	}
	return false
}

func isAtomicPointer(t reflect.Type) bool {
	return t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer[")
}

// isProduct leaves out the packages that stand for a node's machine.
func isProduct(pkg string) bool {
	name := path.Base(pkg)
	return strings.HasPrefix(pkg, module) && name != "world" && name != "simdisk" && name != "simnet"
}

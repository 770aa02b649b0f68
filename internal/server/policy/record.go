package policy

import (
	"cmp"
	"encoding/json/v2"
	"errors"
	"fmt"
	"maps"
)

// record is the value of keyspace.Policy, as JSON. Its settings need keyspace.LevelPolicy. Below
// that level it has none, so each node goes by its flags.
type record struct {
	// FirstMode is the Redis mode until somebody names one. Without it, a cluster is from before
	// 0.13, and keeps the mode that it had: some libraries choose the names of their keys by it.
	FirstMode string           `json:"first_redis_mode,omitempty"`
	Settings  map[string]entry `json:"settings,omitempty"`
	// Cluster is the id of the cluster in which a node has last started with these settings. So it
	// is another id only for the first node of a restored cluster.
	Cluster string `json:"cluster,omitempty"`
}

// entry is the last change of one setting.
type entry struct {
	// Value is nil if the change has removed the flag. The default then holds.
	Value *string `json:"value,omitzero"`
	// Flag is the last value that a flag has brought. One edit reaches several nodes, and each
	// meets it at its own next start. Only the first one stores it, so the others cannot undo a
	// later change.
	Flag *string `json:"flag,omitzero"`
	// ByCommand says that CONFIG SET has made the change.
	ByCommand bool `json:"by_command,omitzero"`
	// Withdrawn says that a node has started without that flag since.
	Withdrawn bool `json:"withdrawn,omitzero"`
}

// First returns the record with which a new cluster begins.
func First() []byte { return record{FirstMode: Sentinel}.text() }

func (r record) text() []byte {
	text, err := json.Marshal(r, json.Deterministic(true))
	if err != nil { // all settings refuse what is not UTF-8
		panic("BUG: " + err.Error())
	}
	return text
}

// parseRecord reads a record. An absent one is empty.
func parseRecord(text []byte) (r record, err error) {
	if len(text) > 0 {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// flags has the settings that a node was given, by name, in their usual spelling.
type flags map[string]string

// edits is what a node wants to change.
type edits struct {
	now       flags
	last      flags // of the node's last start; nil if it remembers none
	early     flags // from CONFIG SET at this node, before the cluster could store settings
	commands  flags // from CONFIG SET
	firstMode string
}

// with returns the record after the edits of a node in the given cluster.
func (r record) with(e edits, cluster string) record {
	settings := map[string]entry{}
	maps.Copy(settings, r.Settings)
	for name, value := range e.now {
		old, stored := settings[name]
		if !stored || e.replaces(name, old, r.Cluster != cluster) {
			settings[name] = entry{Value: &value, Flag: &value}
		}
	}
	for name, value := range e.last {
		old := settings[name]
		if _, stays := e.now[name]; stays || !is(old.Flag, value) {
			continue
		}
		old.Withdrawn = true
		if !old.ByCommand && name != RedisMode { // the mode has no default to which a cluster could safely return
			old.Value = nil
		}
		settings[name] = old
	}
	command := func(name, value string) {
		next := settings[name]
		next.Value, next.ByCommand = &value, true
		settings[name] = next
	}
	for name, value := range e.early {
		if !settings[name].ByCommand { // a stored command may be later
			command(name, value)
		}
	}
	for name, value := range e.commands {
		command(name, value)
	}
	if len(settings) > 0 {
		r.Settings, r.Cluster = settings, cluster
	}
	r.FirstMode = cmp.Or(e.firstMode, r.FirstMode)
	return r
}

// replaces reports whether a flag is newer than the stored entry.
func (e edits) replaces(name string, old entry, restored bool) bool {
	known := is(old.Flag, e.now[name])
	if e.last == nil { // a new node may have come from an outdated template, but a restore is deliberate
		return restored && !known
	}
	last, had := e.last[name]
	edited := !had || last != e.now[name]
	return edited && (!known || old.Withdrawn)
}

func is(text *string, want string) bool { return text != nil && *text == want }

// values returns the settings in effect at a node. Those that the record lacks, or that this
// version cannot read, stay as they are in own.
func (r record) values(own, defaults Values) (Values, error) {
	var errs []error
	for _, s := range own.Settings() {
		e, stored := r.Settings[s.Name]
		if !stored {
			continue
		}
		if err := s.Set(*cmp.Or(e.Value, new(defaults.Find(s.Name).String()))); err != nil {
			errs = append(errs, fmt.Errorf("%s %w", s.Name, err))
		}
	}
	own.RedisMode = cmp.Or(own.RedisMode, r.FirstMode, Cluster)
	return own, errors.Join(errs...)
}

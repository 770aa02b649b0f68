package command

import "slices"

// Trait is a fact about a command that other packages act on. They ask Spec.Is, and need no lists
// of names.
type Trait uint32

// The traits.
const (
	// Audited commands delete or copy all keys, or change the settings, the users or the nodes of
	// the cluster. They go to the audit log, and run only if the node's users are up to date.
	Audited Trait = 1 << iota
	// Repeated commands are sent again, with AGAIN at the end, until their change is complete. The
	// audit log gets only the first one.
	Repeated
	// Passwords means that arguments which begin with one of > < # ! must not be shown.
	Passwords
	// Administration is the ACL category of the commands that manage the cluster, its users or its
	// settings, or delete everything. Redis has no category for them: @admin lacks FLUSHALL, and
	// @dangerous includes KEYS and INFO.
	Administration
	// Unrestricted commands are allowed to every user, whatever the user's rules say.
	Unrestricted
	// NeedsCaller commands run other commands, or concern what belongs to one user. So the leader
	// must know the user; see Call.By.
	NeedsCaller
	// NotQueued commands run at once, even between MULTI and EXEC.
	NotQueued
	// NotInTransaction commands are refused between MULTI and EXEC.
	NotInTransaction
	// WhileSubscribed commands are allowed to a RESP2 connection that listens to channels.
	WhileSubscribed
	// ReturnsValues commands answer with the values of keys, and with nil for a missing key. They
	// count in keyspace_hits and keyspace_misses.
	ReturnsValues
	// Computes means that a read takes long even if its values are short.
	Computes
	// SkipsAbsent means that all arguments are keys, and that leaving out a key which does not
	// exist changes neither the effect nor the reply.
	SkipsAbsent
	// Walks means that the command needs the keys in order.
	Walks
	// ReadsEverything commands return all keys and values, so the user must be allowed to read all.
	ReadsEverything
	// WithoutLeader commands are Audited, but run even if no leader can confirm the node's users.
	WithoutLeader
	// Explicit commands use etcd's keys. No ACL category allows them, not even @all, unless the user
	// is "default". Spec.DeniedRange checks their keys.
	Explicit
	// fillsPatterns means that the command may read keys whose names it makes from the data.
	fillsPatterns
	// ownRecords means that a command on data without keys does not read or delete all keys.
	ownRecords
	// cutsStrings means that the command keeps a long string in pieces.
	cutsStrings
	// setsOnlyExpiry means that the command logs no more of a string than its own record.
	setsOnlyExpiry
	// takenWhenFull means that Redis runs the command at its limit on memory: it writes, runs no
	// code of a client, and lacks the flag denyoom.
	takenWhenFull
	// changesLeader means that a command on data also acts on the leader's memory, where nothing
	// can be taken back.
	changesLeader
)

func (t Trait) apply(s *Spec) { s.traits |= t }

// Is reports whether the command has the trait.
func (s *Spec) Is(t Trait) bool { return s.traits&t != 0 }

// groupCategories has the ACL category of each group whose name is not that of its category.
var groupCategories = map[string]string{
	"generic": "keyspace", "sorted-set": "sortedset", "transactions": "transaction",
	"server": "", "cluster": "", "sentinel": "",
}

// categoryOrder has the categories of Redis, in the order in which Categories lists them.
var categoryOrder = []string{
	"keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream",
	"admin", "fast", "slow", "blocking", "connection", "pubsub", "scripting", "transaction", "dangerous",
}

// Categories returns the command's ACL categories, each with its @.
func (s *Spec) Categories() []string {
	var out []string
	for _, name := range categoryOrder {
		if s.InCategory(name) {
			out = append(out, "@"+name)
		}
	}
	return out
}

// InCategory reports whether the command is in an ACL category, which is given without its @. Most
// categories follow from class, group and flags.
func (s *Spec) InCategory(name string) bool {
	ofGroup, renamed := groupCategories[s.Group]
	if !renamed {
		ofGroup = s.Group
	}
	if s.Is(fillsPatterns) { // SORT is generic, but in the categories of the types that it sorts
		ofGroup = ""
	}
	if name != "" && name == ofGroup || slices.Contains(s.categories, name) {
		return true
	}
	// As in Redis, scripts and PUBLISH are in neither @read nor @write.
	data := s.Class.Data() && s.Group != "scripting" && s.Group != "cluster" && s.Group != "pubsub"
	all := data && !s.HasKeys() && !s.Is(ownRecords) // reads or deletes all keys
	switch name {
	case "keyspace":
		return all && s.Group == "server"
	case "read":
		return data && s.Class != Write
	case "write":
		return data && s.Class == Write
	case "admin", "fast":
		return s.has(name)
	case "slow":
		return !s.has("fast")
	case "blocking":
		return data && s.has(name)
	case "dangerous":
		return s.InCategory("admin") || all && s.Class == Write
	case "administration":
		return s.Is(Administration)
	}
	return false
}

func (s *Spec) has(flag string) bool { return slices.Contains(s.Flags, flag) }

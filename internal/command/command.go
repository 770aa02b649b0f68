// Package command defines the commands of the Redis protocol: their names and arguments, and what
// they read and write. Sockets and the wire format are in internal/api/resp. Commands read and
// write the data through a Tx.
//
//	spec, ok := command.Find(args[0])           // case-insensitive
//	if ok && spec.AcceptsArgs(len(args)) {
//		call := command.Call{Spec: spec, Args: args}
//		reply := call.Run(tx, nil)             // Read, ReadAll and Write commands
//	}
//
// The leader evaluates a write, and replicates only its effects: what the command passed to Tx.Put,
// Tx.Delete and Tx.Clear. Replicas do not evaluate the command, so its result may depend on the
// clock. A Run function keeps no state. Several goroutines may call it, each with its own Tx.
//
// The texts of errors are those of Redis 7.4, because clients compare them.
//
// # Where is it?
//
//	command.go     Spec and Call
//	table*.go      the list of all rows, and their traits; each row stands in the file with its Run
//	               function, or in a table_ file if its code is in another package
//	call_*.go      what surrounds a call: its keys, limits, feature level and binary form; MULTI, ONCE
//	tx*.go         Tx, the view of the data that a command gets, and its wrappers
//	reply*.go      replies, errors and outcomes
//	key*.go        commands on keys of any type: DEL, EXPIRE, SCAN, RANGE, DUMP, SORT, CHANGES
//	string*.go     GET and SET, counters, bitmaps, LCS
//	collection*.go what the five types below share: opening and saving, unions, blocking
//	list.go, hash*.go, set.go, zset*.go, stream*.go
//	lease*.go      LEASE, and the attributes that tie a key to its lease
//	consul.go      the commands behind Consul's API
//	pubsub.go      PUBLISH
//
// Package describe answers COMMAND, INFO, CONFIG and ROLE; package eval runs Lua.
package command

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// Class says who answers a command, and which data it uses.
type Class uint8

// The classes.
const (
	Connection Class = iota // answered by the client connection itself
	Server                  // answered by the node: INFO, ROLE, CONFIG, TIME
	Read                    // reads the keys it names
	ReadAll                 // reads all keys, which may take long: SCAN, KEYS, DBSIZE
	Write                   // may change data
)

// Data reports whether commands of the class are evaluated on a Tx.
func (c Class) Data() bool { return c >= Read }

// Spec describes one command.
type Spec struct {
	Name  string   // lower case
	Arity int      // number of arguments, including the name; -2 means two or more
	Class Class    // who answers
	Flags []string // as in COMMAND INFO

	// FirstKey, FirstKey+Step … LastKey are the positions of the keys among the arguments. A
	// negative LastKey counts from the end. If FirstKey is 0, there are no keys at fixed
	// positions. KeysOf also finds the keys whose positions depend on the arguments.
	FirstKey, LastKey, Step int

	keys       []keyRange // see KeysOf
	traits     Trait
	categories []string // besides those that follow from Class, Group and Flags
	inner      int      // see Inner
	reach      reach
	blocks     *blocks // nil if the command never waits

	secretAfter []string // see Secret

	Syntax  string // the arguments, as a manual writes them: "key value [NX|XX]"
	Summary string
	Since   string // the Redis version that introduced it
	Group   string // such as string, generic or server
	// Level is the feature level that the cluster must have reached for the command. It is 0
	// if the last release has the command.
	Level int
	// Difference says in one sentence how the command differs from that of Redis. It is empty if
	// there is no difference.
	Difference string

	// Carrier is the command that a connection sends to the leader instead of this one. Only EXEC
	// and WATCH have a Carrier. The one of EXEC contains the whole transaction.
	Carrier *Spec
	// Script marks a command that an Interpreter runs. Its Run is nil.
	Script bool
	// Subs are the subcommands, such as SCRIPT LOAD.
	Subs []*Spec

	// Run evaluates the command; args[0] is the name. The caller must have checked the number of
	// arguments with AcceptsArgs. In the classes Connection and Server, only commands that need
	// no state have a Run function, such as HELP. It does not use tx, and does not panic.
	Run func(tx Tx, args [][]byte) Reply
}

// Administers reports whether the command deletes all keys: FLUSHALL and FLUSHDB.
func (s *Spec) Administers() bool { return s.Class == Write && s.Is(Audited) }

// AcceptsArgs reports whether the command may have n arguments, including its name.
func (s *Spec) AcceptsArgs(n int) bool {
	if s.Arity < 0 {
		return n >= -s.Arity
	}
	return n == s.Arity
}

// Keys returns the fixed positions of the keys among n arguments: first, first+step … last. If
// there are none, first is 0. Checks must use KeysOf, which also knows counted lists of keys.
func (s *Spec) Keys(n int) (first, last, step int) {
	if s.FirstKey == 0 {
		return 0, 0, 0
	}
	last = s.LastKey
	if last < 0 {
		last += n
	}
	return s.FirstKey, min(last, n-1), s.Step
}

// Sub returns the subcommand that args name, or s itself if they name none: s has no subcommands,
// or is COMMAND, which works without one. The caller must have checked the number of arguments of
// s.
func (s *Spec) Sub(args [][]byte) (*Spec, *Reply) {
	if s.Subs == nil || len(args) == 1 {
		return s, nil
	}
	for _, sub := range s.Subs {
		if _, name, _ := strings.Cut(sub.Name, "|"); IsWord(args[1], strings.ToUpper(name)) {
			if sub.AcceptsArgs(len(args)) {
				return sub, nil
			}
			return nil, new(WrongArgs(sub.Name))
		}
	}
	return nil, new(UnknownSubcommand(s.Name, args[1]))
}

// Inner returns the command that stands among the arguments of this one, as in RAFTCASK READ ANY
// GET key. It returns false if there is none, or if that command is unknown or has a wrong number
// of arguments.
func (s *Spec) Inner(args [][]byte) (Call, bool) {
	if s.inner == 0 || len(args) <= s.inner {
		return Call{}, false
	}
	args = args[s.inner:]
	spec, ok := Find(args[0])
	return Call{Spec: spec, Args: args}, ok && spec.AcceptsArgs(len(args))
}

// Secret reports whether args[i] is the value of a setting that holds a password. No log may show
// it.
func (s *Spec) Secret(args [][]byte, i int) bool {
	return i > 0 && slices.ContainsFunc(s.secretAfter, func(word string) bool { return IsWord(args[i-1], word) })
}

// Call is one command with its arguments. Args[0] is the name. The arguments must not be modified.
type Call struct {
	Spec *Spec
	Args [][]byte
	DB   int // the database, from 0 to 15
	// Pop is nil unless the elements that the call pops must be kept (list_delivery.go).
	Pop *delivery.Pop

	ticket *receipt.Ticket // see Once
	writer uint64          // see WrittenBy
}

// manyArgs is the number of arguments that take about as long as a lookup or two.
const manyArgs = 64

// Run evaluates a call of class Read, ReadAll or Write. The parameter scripts is the interpreter
// for the commands that need Lua. If it is nil, these commands are refused.
func (c *Call) Run(tx Tx, scripts Interpreter) (reply Reply) {
	defer func() { // a command may end with panic(reply), and has no effect then
		tx.ReleaseSnapshot()
		tx.NodeCache().Release()
		if reason := recover(); reason != nil {
			var ok bool
			if reply, ok = reason.(Reply); !ok {
				panic(reason)
			}
			tx.Abort()
		}
	}()
	if len(c.Args) > manyArgs && c.ticket == nil && c.writer == 0 {
		spendSteps(tx, len(c.Args)) // a million members are added without a call of tx
		if planner := tx.Env().Leader; planner != nil && (c.Spec == transaction || c.Spec.Script && tx.Bounds() == nil) {
			planner.NoteWidth(len(c.Args))
		}
	}
	if c.Spec.Is(takenWhenFull) && tx.Bounds() == nil {
		claimOf(tx).Raise(headroom.Tolerated)
	}
	if !c.writes() && tx.Bounds() == nil {
		noteRead(tx)
	}
	inner := tx // what the command sees
	if pop := c.Pop; pop != nil && c.writer == 0 {
		inner = beginDelivery(tx, pop)
	}
	switch {
	case c.ticket != nil:
		return c.runOnce(tx, scripts)
	case c.writer != 0:
		return c.runAsWriter(tx, scripts)
	case c.IsTransaction():
		return runTransaction(inner, scripts, c.Args)
	case c.Spec.Level > 0 && levelOf(tx) < c.Spec.Level:
		return lacksLevel(tx, c.Spec)
	case c.namesHidden(tx):
		return *errReserved()
	case c.Spec.Is(ownRecords):
		inner = WithoutStrays(inner)
	case c.DB != 0 && !c.Spec.Script:
		inner = c.enterDatabase(inner)
	case c.Spec.Script && scripts != nil && c.Pop != nil:
		return c.runPoll(tx, scripts)
	case c.Spec.Script && scripts != nil:
		return scripts.Run(inner, c)
	case c.Spec.Script:
		return Err("ERR scripts are not offered here")
	}
	reply = c.Spec.Run(inner, c.Args)
	moveGrown(tx)
	return reply
}

// Interpreter runs the commands with Spec.Script; package eval implements it.
type Interpreter interface {
	Run(tx Tx, call *Call) Reply
}

// Caller is the user and the client that run a script.
type Caller struct {
	User    string
	Limited bool   // the leader checks the rights of User for each command of the script
	Addr    string // of the client
	ID      string // acl.User.ID; may be empty
}

package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/client/internal/renewal"
)

// request is one command.
type request struct {
	name       string
	args       []string
	stale      string // For a stale read, it is the age limit as an argument of RAFTCASK READ.
	repeatable bool   // The write may be sent again after an unknown outcome.
	slot       *slot  // Unless it is nil, the request goes inside ONCE.
	reach      reach  // It says which node should get a read.
	plain      bool   // The write must go without a receipt.
	waits      bool   // The command blocks, but only for a short time.
	delivered  bool   // Its last try was a pop whose job the client must confirm.
	confirms   bool   // It confirms or renews a job.
	renewal    renewal.Kind
	identity   *byte // It differs for each request that is added to a Batch; see ownWrites.learn.
	kind
}

// asRenewal returns the request as a renewal, if ctx says that it is one.
func (r request) asRenewal(ctx context.Context) request {
	r.renewal = renewal.KindOf(ctx)
	if r.renewal != renewal.None {
		r.repeatable = true
		r.quick = r.renewal == renewal.First
	}
	return r
}

func (r request) writes() bool { return !r.read }

// needsAnswer reports whether the outcome of r could not be found out without its answer.
func (r request) needsAnswer() bool {
	settles := r.name == "ONCE" && r.plain
	return !r.read && r.slot == nil && !settles
}

// kind says how a command may be treated. The zero value, a write that may take long, is safe for
// any command.
type kind struct {
	read  bool // The command changes nothing, so it may be sent again.
	quick bool // The command takes a node little time, so it shares a connection with other calls.
}

// newRequest makes a request. The kind follows from the name.
func newRequest(name string, args ...string) request {
	return request{name: name, args: args, kind: kinds[name]}
}

// kinds holds the kind of each read, and of each write that takes little time. All other commands
// have the zero kind. A name has two words if the kind depends on the subcommand.
var kinds = func() map[string]kind {
	known := make(map[string]kind)
	for name := range set(readsOfData + " " + readsOfNode) {
		known[name] = kind{read: true}
	}
	for name := range set(quickCommands) {
		known[name] = kind{read: known[name].read, quick: true}
	}
	return known
}()

// readsOfNode has the commands that change nothing, besides those in readsOfData.
const readsOfNode = "CLUSTER|COUNTKEYSINSLOT CLUSTER|GETKEYSINSLOT CONFIG|GET ECHO FUNCTION|DUMP FUNCTION|LIST " +
	"FUNCTION|STATS INFO PING RAFTCASK|MEMBERS RAFTCASK|OVERVIEW RAFTCASK|STATUS ROLE SCRIPT|EXISTS TIME"

// quickCommands are worth a place on the shared connections. A command that is missing here works
// as well, on a connection of its own.
const quickCommands = "APPEND BITCOUNT BITFIELD BITFIELD_RO BITOP BITPOS COPY DBSIZE DECR DECRBY DEL DELEX DELIFEQ ECHO " +
	"EVAL EVALSHA EXISTS EXPIRE EXPIREAT EXPIRETIME FCALL GET GETBIT GETDEL GETEX GETRANGE GETREV GETSET INCR INCRBY " +
	"INCRBYFLOAT LEASE|GRANT LEASE|RENEW MGET MSET MSETEX MSETNX PERSIST PEXPIRE PEXPIREAT PEXPIRETIME PFADD PING PSETEX " +
	"PTTL RANDOMKEY RENAME RENAMENX ROLE SET SETBIT SETEX SETNX SETRANGE STRLEN SUBSTR TIME TOUCH TTL TYPE UNLINK " +
	"GEOADD GEODIST GEOHASH GEOPOS HDEL HEXISTS HEXPIRE HEXPIREAT HEXPIRETIME HGET HGETDEL HGETEX HINCRBY HINCRBYFLOAT " +
	"HLEN HMGET HMSET HPERSIST HPEXPIRE HPEXPIREAT HPEXPIRETIME HPTTL HSET HSETEX HSETNX HSTRLEN HTTL " +
	"LINDEX LLEN LMOVE LPOP LPUSH LPUSHX LREM LSET LTRIM RPOP RPOPLPUSH RPUSH RPUSHX " +
	"SADD SCARD SISMEMBER SMISMEMBER SMOVE SPOP SREM XACK XACKDEL XADD XAUTOCLAIM XCLAIM XDEL XDELEX XLEN XTRIM " +
	"ZADD ZCARD ZCOUNT ZINCRBY ZLEXCOUNT ZMSCORE ZPOPMAX ZPOPMIN ZRANK ZREM ZREVRANK ZSCORE"

// describe names the command and its first argument, for errors.
func (r *request) describe() string {
	first := r.key()
	if first == "" && len(r.args) == 0 {
		return r.name
	}
	const most = 64
	if len(first) > most {
		return fmt.Sprintf("%s %q…", r.name, first[:most])
	}
	return fmt.Sprintf("%s %q", r.name, first)
}

// key returns the first argument, or the first key of a script or function.
func (r *request) key() string {
	args := r.args
	isScript := strings.HasPrefix(r.name, "EVAL") || strings.HasPrefix(r.name, "FCALL")
	if isScript && len(args) > 2 {
		args = args[2:]
	}
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

// onlySets reports whether a second execution would have the same result as the first.
func (r *request) onlySets() bool {
	switch r.name {
	case "DEL", "UNLINK", "MSET", "PERSIST", "SETEX", "PSETEX":
		return true
	case "EXPIRE", "PEXPIRE", "EXPIREAT", "PEXPIREAT":
		return len(r.args) == 2 // there is no condition
	case "SET":
		return !r.conditional()
	}
	return false
}

// conditional reports whether a SET has a condition or asks for the old value. In both cases, a
// second try may have another result than the first.
func (r *request) conditional() bool {
	return len(r.args) > 2 && slices.ContainsFunc(r.args[2:], func(word string) bool {
		return conditions[strings.ToUpper(word)]
	})
}

var conditions = set("NX XX IFEQ IFNE IFREV GET")

// argument converts an argument of Do to a string.
func argument(arg any) (string, error) {
	switch v := arg.(type) {
	case string:
		return v, nil
	case []byte:
		return string(v), nil
	case int:
		return strconv.Itoa(v), nil
	case int64:
		return strconv.FormatInt(v, 10), nil
	case uint64:
		return strconv.FormatUint(v, 10), nil
	case float64:
		return strconv.FormatFloat(v, 'g', -1, 64), nil
	default:
		return "", fmt.Errorf("client: an argument of type %T cannot be sent: "+
			"use string, []byte, int, int64, uint64 or float64", arg)
	}
}

func arguments(args []any) ([]string, error) {
	texts := make([]string, len(args))
	for i, arg := range args {
		text, err := argument(arg)
		if err != nil {
			return nil, err
		}
		texts[i] = text
	}
	return texts, nil
}

// parse builds a request from the arguments of Do.
func parse(args []any) (request, error) {
	texts, err := arguments(args)
	if err != nil {
		return request{}, err
	}
	if len(texts) == 0 {
		return request{}, errors.New("client: Do needs a command")
	}
	r := newRequest(strings.ToUpper(texts[0]), texts[1:]...)
	container := r.name
	if len(r.args) > 0 {
		container += " " + strings.ToUpper(r.args[0])
	}
	if changesConnection[r.name] || changesConnection[container] {
		return request{}, fmt.Errorf("client: %s changes the state of one connection, "+
			"but calls share connections: it cannot be sent with Do", r.name)
	}
	if k, ok := kinds[container]; ok {
		r.kind = k
	}
	return r, nil
}

// changesConnection has the commands that would change a shared connection for its other callers.
var changesConnection = set("ASKING AUTH DISCARD EXEC HELLO MONITOR MULTI PSUBSCRIBE PUNSUBSCRIBE QUIT " +
	"READONLY READWRITE RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE UNSUBSCRIBE UNWATCH WATCH " +
	"RAFTCASK|READMODE CLIENT|CACHING CLIENT|CAPA CLIENT|NO-EVICT CLIENT|NO-TOUCH CLIENT|REPLY CLIENT|TRACKING")

// set returns the words of a list as a set. A|B stands for a command of two words, A B.
func set(list string) map[string]bool {
	words := make(map[string]bool)
	for word := range strings.FieldsSeq(list) {
		words[strings.ReplaceAll(word, "|", " ")] = true
	}
	return words
}

// Package policy has the settings that hold for a whole cluster, which stores them in one hidden
// key.
//
//	keeper := policy.New(cfg) // calls cfg.Apply now, and after each change
//	go keeper.Run(ctx)        // stores this node's edited flags, and follows the stored settings
//	err := keeper.Set(ctx, map[string]string{"leader-wait": "20s"})
//
// The last change wins, whether CONFIG SET has made it or a node that starts with an edited flag.
// values.go lists the settings, and record.go has the format and decides who wins. On one node,
// keeper.go follows the stored settings, and store.go changes them.
package policy

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/api/etcd"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/dispatch/setting"
	"github.com/raftcask/raftcask/internal/executor"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// Values has the settings. Begin with Defaults. The table below describes each field.
type Values struct {
	Voters       int
	ReplaceAfter time.Duration

	LeaderWait, IdleTimeout time.Duration
	ScriptTime              time.Duration
	ScriptBytes             int
	Redeliver, AtMostOnce   redeliver.Patterns

	RedisMode    string // empty: that of the cluster; in effect, only until a new node has learned it
	SentinelName string

	EtcdHistory                  time.Duration
	EtcdRequestBytes, EtcdTxnOps int

	SlowerThanMicros, SlowLogLen, TrackedKeys int64
}

// The Redis modes.
const (
	Cluster  = "cluster"
	Sentinel = "sentinel"
	Single   = "single"
)

// The names of the settings that have rules of their own.
const (
	RedisMode   = "redis-mode"
	IdleTimeout = "idle-timeout"
)

const (
	// maxScriptTime is well within the life of a receipt, so that a client or a node that has lost
	// the answer can still learn the outcome.
	maxScriptTime        = 10 * time.Minute
	maxSentinelNameBytes = 255
	// MaxEtcdRequestBytes is the largest value of etcd-max-request-bytes.
	MaxEtcdRequestBytes = 32 << 20
)

// Defaults returns the defaults of a node whose scripts get scriptBytes of memory.
func Defaults(scriptBytes int) Values {
	return Values{
		Voters: 5, ReplaceAfter: 10 * time.Minute, LeaderWait: 15 * time.Second, ScriptTime: executor.LongTime, ScriptBytes: scriptBytes,
		SentinelName: "mymaster", // as in the manuals of Redis and of its libraries
		EtcdHistory:  time.Hour, EtcdRequestBytes: etcd.DefaultMaxRequestBytes, EtcdTxnOps: etcd.DefaultMaxTxnOps,
		SlowerThanMicros: dispatch.DefaultSlowerThan, SlowLogLen: dispatch.DefaultSlowLogLen, TrackedKeys: pubsub.DefaultTrackedKeys,
	}
}

// Setting is a field of Values, as text.
type Setting struct {
	Name  string
	Usage string // of its flag; empty if it is a setting of Redis, which only CONFIG SET changes
	pflag.Value
}

// Settings returns the settings, which read and change v. An invalid text changes nothing.
func (v *Values) Settings() []Setting {
	return []Setting{
		{"voters", "largest number of nodes that vote, an odd number; further nodes are standbys",
			flagset.Checked(&v.Voters, func(n *int) pflag.Value { return flagset.Count(n, 1, 99) }, checkVoters)},
		{"replace-after", "how long a voter may be unreachable before a standby replaces it, and how long a member with an empty data directory waits for its volume",
			flagset.Duration(&v.ReplaceAfter)},
		{"leader-wait", "how long commands wait for a leader or in its queue before they are refused; 0: only as long as an election takes; forever: no limit",
			flagset.WaitTime(&v.LeaderWait)},
		{IdleTimeout, "close a Redis client that has been idle for this long, unless it is blocked or subscribed, as Redis's timeout does; 0 means never",
			flagset.WaitTime(&v.IdleTimeout)},
		{"script-time", "how long one Lua script may run; writes to its keys wait meanwhile. A value above 30s also raises the time limit of all other commands",
			flagset.Checked(&v.ScriptTime, flagset.Duration, checkScriptTime)},
		{"script-memory", "approximate memory that one Lua script may take", flagset.Size(&v.ScriptBytes, 1<<20, 1<<30)},
		{"at-most-once", "`patterns` of the keys whose popped elements never return, such as semaphores, separated by commas: the failure of a node can lose such an element instead (docs/queues.md)",
			patterns(&v.AtMostOnce)},
		{"redeliver", "`patterns` of the keys that hold jobs, separated by commas: their elements return in more cases of doubt; Sidekiq, Celery, RQ and Resque need no pattern (docs/queues.md)",
			patterns(&v.Redeliver)},
		{RedisMode, "what Redis clients see: cluster is for programs that are written for Redis Cluster; sentinel refuses CLUSTER; single refuses SENTINEL too, and every node is a master (default: sentinel in a new cluster; docs/clients.md)",
			flagset.Choice(&v.RedisMode, Cluster, Sentinel, Single)},
		{"sentinel-name", "`name` of the master for clients of Redis Sentinel, of up to 255 characters",
			flagset.Checked(&v.SentinelName, flagset.Name, checkSentinelName)},
		{"etcd-history", "how long old revisions of etcd's keys stay; 0 or forever: until a client compacts them",
			flagset.Checked(&v.EtcdHistory, flagset.WaitTime, checkHistory)},
		{"etcd-max-request-bytes", "largest request of etcd's API; --max-value-bytes limits it too", flagset.Size(&v.EtcdRequestBytes, 1, MaxEtcdRequestBytes)},
		{"etcd-max-txn-ops", "most comparisons, and operations in a branch, of one of etcd's transactions", flagset.Count(&v.EtcdTxnOps, 1, mvcc.MaxOperations/3)},
		{"slowlog-log-slower-than", "", number(&v.SlowerThanMicros, -1)},
		{"slowlog-max-len", "", number(&v.SlowLogLen, 0)},
		{"tracking-table-max-keys", "", number(&v.TrackedKeys, 0)},
	}
}

// Find returns the value of a setting, or nil.
func (v *Values) Find(name string) pflag.Value {
	for _, s := range v.Settings() {
		if s.Name == name {
			return s.Value
		}
	}
	return nil
}

func checkVoters(n int) error {
	if n%2 == 0 {
		return fmt.Errorf("must be odd: %d voters survive no more failures than %d", n, n-1)
	}
	return nil
}

func checkScriptTime(d time.Duration) error {
	if d > maxScriptTime {
		return fmt.Errorf("must be at most %v", maxScriptTime)
	}
	return nil
}

func checkHistory(d time.Duration) error {
	if d != 0 && d < time.Second {
		return errors.New("must be at least 1s, or 0")
	}
	return nil
}

func checkSentinelName(name string) error {
	// Spaces separate the fields of an event, and commas those of INFO.
	unfit := func(r rune) bool { return r < '!' || r > '~' || r == ',' }
	if name == "" || len(name) > maxSentinelNameBytes || strings.ContainsFunc(name, unfit) {
		return fmt.Errorf("must be one name of 1 to %d ASCII characters, without spaces or commas", maxSentinelNameBytes)
	}
	return nil
}

func patterns(p *redeliver.Patterns) pflag.Value {
	return flagset.New(p, flagset.ListKind, redeliver.ParsePatterns, redeliver.Patterns.String)
}

// number is an integer from least on.
func number(n *int64, least int64) pflag.Value {
	parse := func(text string) (int64, error) { return setting.ParseNumber(text, least, math.MaxInt64) }
	return flagset.New(n, "int", parse, func(n int64) string { return strconv.FormatInt(n, 10) })
}

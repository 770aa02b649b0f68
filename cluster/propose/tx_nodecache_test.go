package propose

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// uncached decodes every node anew.
type uncached struct{ *commandtest.Memory }

func (uncached) NodeCache() *tree.Cache { return nil }

// queueCommands has commands in which # stands for a digit of a key, N for a number, and V for a
// value. Many of them change a leaf and leave the head as it is.
var queueCommands = strings.Split("RPUSH l# V V V V V V V V,LPUSH l# V V V V V V,RPOP l#,LPOP l# 3,LSET l# N V,LINDEX l# N,LMOVE l# l# LEFT RIGHT,"+
	"HSET h# N V N V N V N V N V,HINCRBY h# xN 1,HGET h# N,HDEL h# N,ZADD z# N V N V N V,ZINCRBY z# N N,ZPOPMIN z#,ZRANK z# N", ",")

// rareCommands replace whole collections.
var rareCommands = strings.Split("COPY l# l# REPLACE,COPY h# h# REPLACE,RENAME z# z#,ZUNIONSTORE z# 2 z# z#,LTRIM l# 3 N,DEL l#", ",")

func randomCommand(rng *rand.Rand) []string {
	forms := queueCommands
	if rng.IntN(150) == 0 {
		forms = rareCommands
	}
	args := strings.Fields(forms[rng.IntN(len(forms))])
	for i := 1; i < len(args); i++ {
		n := strconv.Itoa(rng.IntN(100))
		switch args[i] {
		case "V":
			args[i] = n + strings.Repeat("v", rng.IntN(60))
		case "N", "xN":
			args[i] = strings.Replace(args[i], "N", n, 1)
		default:
			args[i] = strings.Replace(args[i], "#", strconv.Itoa(rng.IntN(2)), 1)
		}
	}
	return args
}

// The model gets only the commands that count. The proposer also evaluates failing scripts,
// attempts that are taken back, and entries that are lost.
func TestCollectionsShowNothingOfUndoneCommands(t *testing.T) {
	seed := seedtest.New(t)
	rng, scripts, model := rand.New(rand.NewPCG(seed, 0)), eval.New(eval.Limits{Time: time.Hour}), uncached{commandtest.New()}
	p, r := testProposer(t, nil)
	mustAll(t, do(p, put(string(keyspace.Level), "2")))
	must(t, model.Put(keyspace.Level, []byte("2"), 0))
	compare := func(tx *Tx, db int, args ...string) command.Call {
		call, same := callOf(db, args...), callOf(db, args...)
		if got, want := call.Run(tx, nil).String(), same.Run(model, nil).String(); got != want {
			t.Errorf("%q in database %d\n got %.300s\nwant %.300s", args, db, got, want)
		}
		return call
	}
	for round := 0; round < 300 && !t.Failed(); round++ {
		propose, db := doN, rng.IntN(4)/3
		if round%10 == 0 {
			propose = doLong
		}
		var sent []command.Call
		mustAll(t, propose(p, 20, func(tx *Tx, _ int) {
			switch args := randomCommand(rng); {
			case rng.IntN(4) == 0:
				failing := callOf(db, append([]string{"EVAL", "redis.call(unpack(ARGV)) redis.call(unpack(ARGV)) error('no')", "0"}, args...)...)
				failing.Run(tx, scripts)
			case rng.IntN(8) == 0 && !tx.long.isSelf(): // the attempt is stopped at some step of the command
				slow := callOf(db, args...)
				tx.Attempt(func() {
					tx.attempt.steps, tx.attempt.nextLook = 1<<30, 1<<30+rng.Int64N(12)
					slow.Run(tx, nil)
					tx.Spend(1 << 30)
				})
			default:
				sent = append(sent, compare(tx, db, args...))
			}
		}))
		for _, call := range sent { // no cached node may point into an argument
			args := slices.Clone(call.Args)
			for i := range call.Spec.KeysOf(call.Args) {
				args[i] = nil // the overlay may still have it: see Tx.Put
			}
			for _, arg := range args[1:] {
				clear(arg)
			}
		}
		if round%20 == 5 {
			lost := callOf(db, randomCommand(rng)...)
			r.setRefuse(raft.ErrNotLeader)
			_ = <-do(p, func(tx *Tx, _ int) { lost.Run(tx, nil) })
			r.setRefuse(nil)
			p.SetTerm(1)
			clustertest.Until(t, time.Minute, func() error { return <-do(p, func(*Tx, int) {}) }) // the loss may still refuse one
		}
		if round%100 == 50 {
			mustAll(t, do(p, func(tx *Tx, _ int) { compare(tx, db, "FLUSHDB") }))
		}
	}
	wantSoundTrees(t, r.store)
	mustAll(t, do(p, func(tx *Tx, _ int) {
		for i := range 4 {
			compare(tx, i/2, "LRANGE", fmt.Sprint("l", i%2), "0", "-1")
			compare(tx, i/2, "HGETALL", fmt.Sprint("h", i%2))
			compare(tx, i/2, "ZRANGE", fmt.Sprint("z", i%2), "0", "-1", "WITHSCORES")
		}
	}))
}

package workload

// Traffic describes a transaction by the commands that a plain client sends for it. This file draws
// such commands, lets the SDK run them with Transact, and says what they do.

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// The ways to begin a transaction. Transact does what atomicMulti does.
const (
	plainMulti   = "MULTI"
	atomicMulti  = "MULTI ATOMIC"
	previewMulti = "MULTI PREVIEW"
)

// between returns commands between one of the ways to begin a transaction and EXEC.
func between(multi string, commands ...[]string) [][]string {
	return slices.Concat(one(strings.Fields(multi)...), commands, one("EXEC"))
}

func isTransaction(commands [][]string) bool { return commands[len(commands)-1][0] == "EXEC" }

// drawTransaction lets RENAME fail if its key is missing, at any place of the transaction.
func drawTransaction(d *draw) [][]string {
	var commands [][]string
	for range 1 + d.IntN(4) {
		a, b := d.twoKeys()
		switch d.IntN(6) {
		case 0, 1:
			commands = append(commands, []string{"INCRBY", a, strconv.Itoa(1 + d.IntN(1_000_000))})
		case 2:
			commands = append(commands, []string{"COPY", a, b, "REPLACE"})
		case 3:
			commands = append(commands, [][]string{{"DEL", a}, {"RENAME", a, b}, {"RENAME", a, b}}[d.IntN(3)])
		default:
			commands = append(commands, []string{"MGET", d.key(0), d.key(1), d.key(2)})
		}
	}
	multi := atomicMulti
	if !d.forSDK {
		multi = []string{plainMulti, plainMulti, atomicMulti, atomicMulti, previewMulti}[d.IntN(5)]
	}
	if multi == previewMulti || d.IntN(2) == 0 {
		return between(multi, commands...)
	}
	a, _ := d.twoKeys()
	return append([][]string{{"WATCH", a}, {"GET", a}}, between(multi, commands...)...)
}

// transact sends a transaction with Transact, and returns the answers that folded needs. The
// function reads with each GET and MGET, so their replies must show the writes before them.
func (s sdkCaller) transact(ctx context.Context, commands [][]string) []answer {
	replies := make([]any, len(commands))
	var queued []int // indexes of commands
	results, err := s.Transact(ctx, func(snapshot *client.Snapshot, b *client.Batch) (err error) {
		queued = nil
		for i, args := range commands {
			switch args[0] {
			case "WATCH", "MULTI", "EXEC":
			case "GET", "MGET":
				if replies[i], err = readStrings(snapshot, args); err != nil {
					return err
				}
			default:
				b.Do(anys(args)...)
				queued = append(queued, i)
			}
		}
		return nil
	})
	answers := make([]answer, len(commands))
	if err != nil {
		answers[len(answers)-1] = classifySDK(client.Result{Err: err})
		return answers
	}
	for i, result := range results {
		replies[queued[i]] = result.Value
	}
	multi := slices.IndexFunc(commands, func(args []string) bool { return args[0] == "MULTI" })
	replies[len(replies)-1] = replies[multi+1 : len(replies)-1]
	for i, reply := range replies {
		answers[i] = answer{harness.Acknowledged, reply}
	}
	return answers
}

// readStrings returns the reply to a GET or an MGET.
func readStrings(s *client.Snapshot, args []string) (any, error) {
	if args[0] == "GET" {
		value, err := s.Get(args[1])
		if errors.Is(err, client.ErrNotFound) {
			return nil, nil
		}
		return string(value), err
	}
	values, err := s.MGet(args[1:]...)
	replies := make([]any, len(values))
	for i, value := range values {
		if value != nil {
			replies[i] = string(value)
		}
	}
	return replies, err
}

// folded turns the commands of a transaction into one operation, which has the reply of EXEC. Its
// arguments are MULTI and each command, all in one string each. If the transaction began with WATCH
// and GET and was applied, the read is part of the operation.
func folded(commands [][]string, answers []answer) ([][]string, []answer) {
	if !isTransaction(commands) {
		return commands, answers
	}
	var whole []string
	for _, args := range commands[:len(commands)-1] {
		whole = append(whole, strings.Join(args, " "))
	}
	exec := answers[len(answers)-1]
	if commands[0][0] != "WATCH" {
		return one(whole...), []answer{exec}
	}
	get, read, whole := whole[1], answers[1], whole[2:]
	replies, applied := exec.reply.([]any)
	switch {
	case exec.outcome == harness.Acknowledged && exec.reply == nil: // somebody else has written to the key
		return commands[1:2], answers[1:2]
	case applied && read.outcome == harness.Acknowledged:
		whole = slices.Insert(whole, 1, get)
		exec.reply = append([]any{read.reply}, replies...)
	}
	return one(whole...), []answer{exec}
}

// evaluateTransaction is evaluate for an operation of folded. The reply to a transaction that was
// rolled back is the error of its command.
func evaluateTransaction(state *groupState, in opInput) any {
	multi, changed := in.args[0], *state
	var replies []any
	for _, command := range in.args[1:] {
		reply := evaluate(&changed, opInput{args: strings.Fields(command), call: in.call, ret: in.ret})
		if _, failed := reply.(harness.RedisError); failed && multi != plainMulti {
			return reply
		}
		replies = append(replies, reply)
	}
	if multi != previewMulti {
		*state = changed
	}
	return replies
}

// askTransaction sends a transaction without WATCH, counts its outcome, and returns the answer to
// EXEC.
func (a *actor) askTransaction(multi string, commands ...[]string) answer {
	ctx, cancel := context.WithTimeout(context.Background(), harness.OpTimeout)
	defer cancel()
	answers := a.call(ctx, between(multi, commands...)...)
	return a.count(answers[len(answers)-1])
}

// failingCommand is queued, and fails with failingError when it runs.
func failingCommand() []string { return []string{"RENAME", "never-written", "never-written-either"} }

const failingError = harness.RedisError("ERR no such key")
